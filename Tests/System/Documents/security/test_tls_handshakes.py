# SPDX-License-Identifier: Apache-2.0
"""The CAs that a node names to its clients, and how long those can resume their sessions."""

import ssl
import subprocess
import time

import pytest
from certificates import Authority, bundle, from_now
from nodes import Node
from raw_ports import answers, connect

PORTS = ["cql", "documents", "admin"]
# TLS 1.2 can also resume from the server's cache, without tickets.
WAYS = [(ssl.TLSVersion.TLSv1_3, 0), (ssl.TLSVersion.TLSv1_2, 0), (ssl.TLSVersion.TLSv1_2, ssl.OP_NO_TICKET)]


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("authorities") / "root")


@pytest.fixture(scope="module")
def node(tmp_path_factory, root):
    folder = tmp_path_factory.mktemp("node")
    certificate, key = root.issue("node")
    files = {"client_certificate": certificate, "client_key": key, "client_authority": bundle(folder / "ca.pem", root.file)}
    with Node(folder, client_encryption="optional", **files) as node:
        yield node.start()


def trust(node, *files):
    bundle(node.settings["client_authority"], *files)
    node.admin("reloadssl")


class Client:
    def __init__(self, node, port, context):
        self.node, self.port, self.context, self.session = node, port, context, None

    def resumes(self):
        with connect(self.node, self.port, self.context, session=self.session) as connection:
            assert answers(connection, self.port)
            self.session, resumed = connection.session, connection.session_reused
            # Without a close_notify, the server drops the session from its cache.
            connection.unwrap()
            return resumed


def clients_with_sessions(node, root, identity, ports=PORTS):
    clients = []
    for version, options in WAYS:
        context = root.context(identity)
        context.maximum_version = version
        context.options |= options
        clients += [Client(node, port, context) for port in ports]
    assert [(client.resumes(), client.resumes()) for client in clients] == [(False, True)] * len(clients)
    return clients


def test_no_session_outlasts_a_certificate_of_its_chain(node, root, new_node):
    trust(node, root.file)
    lasting = clients_with_sessions(node, root, root.issue("lasting"))
    brief = root.subordinate("brief")
    certificate, key = brief.issue("under-brief")
    own = root.issue("own")
    expiring = new_node(client_encryption="optional", client_certificate=own[0], client_key=own[1]).start()
    end, dates = time.time() + 12, from_now(-60, 12)
    # The client's certificate, that of its CA, and the node's own.
    clients = clients_with_sessions(node, root, root.issue("job", dates=dates))
    root.openssl(f"ca -batch -config ca.conf -cert ca.pem -keyfile ca.key -enddate {dates[1]} -in brief.csr -out brief.pem")
    clients += clients_with_sessions(node, root, (bundle(certificate, certificate, root.folder / "brief.pem"), key), ["cql"])
    root.issue("own", dates=dates)
    expiring.admin("reloadssl")
    clients += clients_with_sessions(expiring, root, None, ["cql"])
    time.sleep(max(end + 1 - time.time(), 0))
    for client in clients:
        with pytest.raises(ssl.SSLError, match="certificate (has )?expired"):
            client.resumes()
    assert all(client.resumes() for client in lasting)


def test_no_session_outlasts_a_revocation(node, root):
    trust(node, root.file)
    laptop = root.issue("laptop")
    clients = clients_with_sessions(node, root, laptop)
    trust(node, root.file, root.revocation_list("laptop", laptop[0]))
    for client in clients:
        with pytest.raises(ssl.SSLError, match="alert certificate revoked"):
            client.resumes()


def named_authorities(node, root, identity, version):
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{node.port}", version, "-CAfile", root.file, "-verify_return_error"]
    command += ["-cert", identity[0], "-key", identity[1]]
    output = subprocess.run(command, input="", capture_output=True, text=True, timeout=60, check=True).stdout
    lines = output.partition("Acceptable client certificate CA names\n")[2].replace(" ", "").splitlines()
    return [line for line in lines if line.startswith("CN=")]


@pytest.mark.parametrize("version", ["-tls1_2", "-tls1_3"])
def test_a_node_names_its_client_authorities_unless_they_are_too_many(node, root, tmp_path, version):
    apps = Authority(tmp_path / "apps")
    shop = apps.issue("shop")
    trust(node, apps.file, root.file)
    assert named_authorities(node, root, shop, version) == ["CN=apps", "CN=root"]
    # Together, these names exceed what the handshake's message can hold.
    for number in "12":
        apps.openssl(f"req -x509 -key ca.key -subj /CN={number}{('/OU=' + 'x' * 60) * 500} -out {number}.pem")
    trust(node, apps.file, apps.folder / "1.pem", apps.folder / "2.pem")
    assert named_authorities(node, root, shop, version) == []
