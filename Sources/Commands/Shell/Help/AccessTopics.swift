// SPDX-License-Identifier: Apache-2.0

/// What `HELP` says of the statements about roles and permissions.
enum AccessTopics {
    static let all: [HelpTopics.Topic] = [
        .init(
            name: "CREATE ROLE",
            summary: "create, change or drop a role or user",
            text: """
                CREATE ROLE [IF NOT EXISTS] name [WITH option AND …];
                ALTER ROLE [IF EXISTS] name WITH option AND …;
                DROP ROLE [IF EXISTS] name;

                The options are PASSWORD = 'text', HASHED PASSWORD = 'hash',
                LOGIN = true and SUPERUSER = true. A user is a role that can log in:

                CREATE | ALTER USER name WITH PASSWORD 'text' [SUPERUSER | NOSUPERUSER];
                DROP USER name;
                """,
            examples: """
                CREATE ROLE app WITH PASSWORD = 'example' AND LOGIN = true;
                """
        ),
        .init(
            name: "GRANT",
            summary: "give or revoke permissions and roles",
            text: """
                GRANT permission, … ON resource TO role;
                GRANT role TO role;
                REVOKE permission, … ON resource FROM role;
                REVOKE role FROM role;

                permissions   ALL, SELECT, MODIFY, CREATE, ALTER, DROP, AUTHORIZE,
                              DESCRIBE, UNMASK, SELECT_MASKED
                resources     ALL KEYSPACES, KEYSPACE name, ALL TABLES IN KEYSPACE name,
                              [TABLE] name, ALL ROLES, ROLE name, ALL MBEANS
                """,
            examples: """
                GRANT SELECT, MODIFY ON KEYSPACE shop TO app;
                """
        ),
        .init(
            name: "LIST",
            summary: "list roles, users or permissions",
            text: """
                LIST ROLES [OF role] [NORECURSIVE];
                LIST USERS;
                LIST ALL PERMISSIONS | permission [ON resource] [OF role] [NORECURSIVE];
                """,
            examples: """
                LIST ALL PERMISSIONS OF app;
                """
        ),
    ]
}
