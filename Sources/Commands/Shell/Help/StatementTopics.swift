// SPDX-License-Identifier: Apache-2.0

/// What `HELP` says of CQL's statements.
enum StatementTopics {
    static let all: [HelpTopics.Topic] = [
        .init(
            name: "ALTER KEYSPACE",
            summary: "change how a keyspace is replicated",
            text: """
                ALTER KEYSPACE [IF EXISTS] name WITH REPLICATION = { … } [AND DURABLE_WRITES = …];
                """,
            examples: """
                ALTER KEYSPACE shop WITH REPLICATION =
                  {'class': 'NetworkTopologyStrategy', 'dc1': 3};
                """
        ),
        .init(
            name: "ALTER TABLE",
            summary: "add, drop or rename columns, or change options",
            text: """
                ALTER TABLE [IF EXISTS] name
                  ADD column type [, …] | DROP column [, …] | RENAME key TO new | WITH option = … ;
                """,
            examples: """
                ALTER TABLE orders ADD note text;
                ALTER TABLE orders WITH gc_grace_seconds = 3600;
                """
        ),
        .init(
            name: "BATCH",
            summary: "apply several writes together",
            text: """
                BEGIN [UNLOGGED | COUNTER] BATCH [USING TIMESTAMP microseconds]
                  insert, update or delete; …
                APPLY BATCH;
                """,
            examples: """
                BEGIN BATCH
                  INSERT INTO orders (customer, day, id, total) VALUES ('ada', '2026-05-01', 1, 9.5);
                  DELETE FROM orders WHERE customer = 'ada' AND day = '2026-04-01';
                APPLY BATCH;
                """
        ),
        .init(
            name: "BEGIN TRANSACTION",
            summary: "read, test and write rows atomically",
            text: """
                BEGIN TRANSACTION
                  [LET name = (SELECT one row); …]
                  [SELECT name.column, …; | SELECT … FROM …;]
                  [IF condition [AND …] THEN]
                    insert, update or delete; …
                  [ELSE [IF condition THEN] …]
                  [END IF]
                COMMIT TRANSACTION;

                Its tables need WITH transactional_mode = 'full'.
                """,
            examples: """
                BEGIN TRANSACTION
                  LET payer = (SELECT balance FROM accounts WHERE id = 'ada');
                  SELECT payer.balance;
                  IF payer.balance >= 10 THEN
                    UPDATE accounts SET balance -= 10 WHERE id = 'ada';
                    UPDATE accounts SET balance += 10 WHERE id = 'bob';
                  END IF
                COMMIT TRANSACTION;
                """
        ),
        .init(
            name: "CREATE INDEX",
            summary: "index a column outside the key",
            text: """
                CREATE [CUSTOM] INDEX [IF NOT EXISTS] [name]
                  ON table (column | keys(map) | values(collection) | entries(map) | full(frozen))
                  [USING 'sai' | 'fulltext_index' [WITH OPTIONS = { … }]];
                DROP INDEX [IF EXISTS] name;

                A 'sai' index also serves range queries, and a query can combine several of them.
                A 'fulltext_index' finds the words of a text: see HELP SEARCH.
                """,
            examples: """
                CREATE INDEX orders_by_total ON orders (total) USING 'sai';
                """
        ),
        .init(
            name: "CREATE KEYSPACE",
            summary: "create a keyspace",
            text: """
                CREATE KEYSPACE [IF NOT EXISTS] name
                  WITH REPLICATION = {'class': …, …} [AND DURABLE_WRITES = true | false];
                CREATE KEYSPACE [IF NOT EXISTS] name WITH AUTO_REPLICATION = true;
                """,
            examples: """
                CREATE KEYSPACE shop
                  WITH REPLICATION = {'class': 'SimpleStrategy', 'replication_factor': 1};
                """
        ),
        .init(
            name: "CREATE MATERIALIZED VIEW",
            summary: "keep a copy of a table under another key",
            text: """
                CREATE MATERIALIZED VIEW [IF NOT EXISTS] name AS
                  SELECT * | column, … FROM table WHERE key column IS NOT NULL [AND …]
                  PRIMARY KEY ((partition key, …), clustering column, …) [WITH option = …];
                ALTER MATERIALIZED VIEW [IF EXISTS] name WITH option = … ;
                DROP MATERIALIZED VIEW [IF EXISTS] name;

                The key has all key columns of the table and at most one other. Writes go to the table.
                """,
            examples: """
                CREATE MATERIALIZED VIEW orders_by_day AS
                  SELECT * FROM orders
                  WHERE day IS NOT NULL AND customer IS NOT NULL AND id IS NOT NULL
                  PRIMARY KEY (day, customer, id);
                """
        ),
        .init(
            name: "CREATE TABLE",
            summary: "create a table",
            text: """
                CREATE TABLE [IF NOT EXISTS] name (
                  column type [STATIC], …,
                  PRIMARY KEY ((partition key, …), clustering column, …)
                ) [WITH CLUSTERING ORDER BY (column DESC) AND option = …];

                The partition key decides which nodes store a row. The clustering columns order the rows
                within a partition.
                """,
            examples: """
                CREATE TABLE orders (
                  customer text, day date, id int, total double, tags set<text>,
                  PRIMARY KEY (customer, day, id)
                ) WITH CLUSTERING ORDER BY (day DESC, id ASC);
                """
        ),
        .init(
            name: "CREATE TYPE",
            summary: "create a user-defined type",
            text: """
                CREATE TYPE [IF NOT EXISTS] name (field type, …);
                ALTER TYPE name ADD field type;
                ALTER TYPE name RENAME field TO new [AND …];
                DROP TYPE [IF EXISTS] name;

                Fields can be updated one by one, unless the column is frozen<name>.
                """,
            examples: """
                CREATE TYPE address (street text, number int);
                """
        ),
        .init(
            name: "DELETE",
            summary: "delete a partition, rows, a range of rows, or values",
            text: """
                DELETE [column, element[…]] FROM table [USING TIMESTAMP microseconds]
                  WHERE … [IF EXISTS | IF condition [AND …]];
                """,
            examples: """
                DELETE FROM orders WHERE customer = 'ada' AND day < '2026-01-01';
                """
        ),
        .init(
            name: "DROP KEYSPACE",
            summary: "delete a keyspace and all its tables",
            text: """
                DROP KEYSPACE [IF EXISTS] name;
                """,
            examples: """
                DROP KEYSPACE shop;
                """
        ),
        .init(
            name: "DROP TABLE",
            summary: "delete a table and all its rows",
            text: """
                DROP TABLE [IF EXISTS] name;
                """,
            examples: """
                DROP TABLE orders;
                """
        ),
        .init(
            name: "EXPLAIN",
            summary: "show how a read or write is executed",
            text: """
                EXPLAIN [ANALYZE] SELECT … | INSERT … | UPDATE … | DELETE … | BEGIN BATCH …;

                Shows partitions, slices, indexes, filters and replicas. ANALYZE also runs the statement,
                a write too, and adds rows, tombstones, SSTables, blocks and time.
                """,
            examples: """
                EXPLAIN SELECT * FROM orders WHERE customer = 'ada';
                EXPLAIN ANALYZE SELECT count(*) FROM orders;
                """
        ),
        .init(
            name: "INSERT",
            summary: "write a row; omitted columns keep their values",
            text: """
                INSERT INTO table (column, …) VALUES (value, …) [IF NOT EXISTS]
                  [USING TTL seconds AND TIMESTAMP microseconds];
                """,
            examples: """
                INSERT INTO orders (customer, day, id, total, tags)
                  VALUES ('ada', '2026-05-01', 1, 9.5, {'gift'}) USING TTL 86400;
                """
        ),
        .init(
            name: "SELECT",
            summary: "read rows",
            text: """
                SELECT [DISTINCT] * | column, count(*), max(column), writetime(column), … FROM table
                  [WHERE …] [GROUP BY …] [ORDER BY column ASC | DESC | ANN OF vector]
                  [PER PARTITION LIMIT n] [LIMIT n] [ALLOW FILTERING];

                Without the whole partition key, a query scans every partition. A condition that neither
                the key nor an index can serve needs ALLOW FILTERING.
                """,
            examples: """
                SELECT day, total FROM orders WHERE customer = 'ada' AND day >= '2026-01-01' LIMIT 10;
                SELECT count(*) FROM orders;
                """
        ),
        .init(
            name: "TRUNCATE",
            summary: "delete all rows of a table",
            text: """
                TRUNCATE [TABLE] name;
                """,
            examples: """
                TRUNCATE orders;
                """
        ),
        .init(
            name: "TYPES",
            summary: "the data types and their literals",
            text: """
                ascii text varchar            'it''s', $$it's$$
                tinyint smallint int bigint   -12 (8, 16, 32 and 64 bits)
                varint decimal                arbitrary size and precision
                float double                  1.5, 1e9, NaN, Infinity
                boolean                       true, false
                blob                          0xcafe
                uuid timeuuid                 123e4567-e89b-12d3-a456-426614174000, uuid(), now()
                date time timestamp           '2026-05-01', '12:30:00.5', '2026-05-01 12:30:00+0000'
                duration                      1h30m, 2d
                inet                          '192.0.2.1', '2001:db8::1'
                counter                       changed only by UPDATE … SET c = c + 1
                list<…> set<…> map<…, …>      [1, 2], {1, 2}, {'a': 1}
                tuple<…, …>                   (1, 'a')
                vector<…, n>                  [1.5, 2, -3]: n elements, none of them null
                user-defined types            {street: 'Main St', number: 7}; see CREATE TYPE
                frozen<…>                     a collection or user-defined type stored as one value
                """
        ),
        .init(
            name: "UPDATE",
            summary: "set columns of a row, creating it if needed",
            text: """
                UPDATE table [USING TTL seconds AND TIMESTAMP microseconds] SET column = value, …
                  WHERE whole primary key [IF EXISTS | IF condition [AND …]];
                """,
            examples: """
                UPDATE orders SET tags = tags + {'late'}
                  WHERE customer = 'ada' AND day = '2026-05-01' AND id = 1;
                """
        ),
        .init(
            name: "USE",
            summary: "set the current keyspace",
            text: """
                USE keyspace;
                """,
            examples: """
                USE shop;
                """
        ),
    ]
}
