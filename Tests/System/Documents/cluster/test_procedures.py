# SPDX-License-Identifier: Apache-2.0
"""Runs the operator's procedures with the manual's own commands, on the cluster of docs/install.md.

Each machine is a folder and a loopback address. The tests share the cluster, and the last one destroys it.
"""

import os
import re
import shutil
import socket
import ssl
import subprocess
import time

import pymongo
import pytest
from nodes import BINARY, PATIENT, ROOT, wait_for
from processes import Process

NETWORK = "127.0.175"
BALANCER = f"{NETWORK}.9"
EAST = [f"{NETWORK}.{number}" for number in (1, 2, 3)]
WEST = [f"{NETWORK}.{number}" for number in (4, 5)]
SETTINGS = PATIENT | {"num_shards": 1, "num_tokens": 1, "auto_repair": "disabled", "shutdown_quiesce_timeout": "0ms"}
# `systemctl` only prints its verb, because the test owns the processes.
STAND_INS = """
tholos() { "$BINARY" "$@"; }
sudo() { "$@"; }
apt() { mkdir -p etc; }
hostname() { basename "$PWD"; }
ssh() (cd "../$1"; "${@:2}")
scp() { local target=${!#}; cp "${@:1:$#-1}" "../${target%:}"; }
systemctl() { echo "systemctl $1"; }
"""


def read_page(name):
    """A page with this file's addresses and folders."""
    text = re.sub(r"\bdb(\d)\b", rf"{NETWORK}.\1", (ROOT / "docs" / name).read_text())
    text = text.replace("IP:$address", f"IP:$address,IP:{BALANCER}")
    return text.replace("/etc/tholos", "etc").replace("/var/lib/tholos", "data").replace("-g tholos ", "")


def blocks(page, heading):
    section = re.split(r"\n##+ ", read_page(page).split(f"# {heading}\n")[1])[0]
    return re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)


class Site:
    """The workstation and the nodes of docs/cluster.md."""

    def __init__(self, folder):
        self.folder = folder
        self.home = folder / "workstation"
        self.nodes = {host: Process(folder / f"{host}.log") for host in EAST + WEST}
        for name in ["workstation", *self.nodes]:
            (folder / name).mkdir()
        (self.home / "tholos_0.deb").touch()

    def run(self, commands, host="workstation"):
        login = re.search(r"export THOLOS_USER.*\n", read_page("install.md"))[0]
        command = ["bash", "-ec", STAND_INS + login + commands]
        variables = {"PATH": os.environ["PATH"], "BINARY": os.path.abspath(BINARY)}
        done = subprocess.run(
            command, cwd=self.folder / host, env=variables, capture_output=True, text=True, timeout=300, check=False
        )
        assert done.returncode == 0, commands + done.stdout + done.stderr
        return done.stdout

    def admin(self, host, arguments):
        return self.run(f"tholos admin --host {host} {arguments}")

    def deploy(self, hosts):
        for host in hosts:
            self.run(*blocks("install.md", "2. Start the nodes"), host)
            place = re.search(rf"\| {host} \| (?P<data_center>\w+) \| (?P<rack>\w+) \|", read_page("cluster.md"))
            with (self.folder / host / "etc/tholos.yaml").open("a") as file:
                file.writelines(f"{name}: {value}\n" for name, value in (SETTINGS | place.groupdict()).items())

    def launch(self, host):
        self.nodes[host].spawn(os.path.abspath(BINARY), "serve", "--config", "etc/tholos.yaml", folder=self.folder / host)

    def start(self, hosts):
        for host in hosts:
            self.launch(host)
        for host in hosts:
            self.nodes[host].wait_for_output("Ready in")
        running = [host for host, node in self.nodes.items() if node.process and node.process.poll() is None]
        for host in running:
            wait_for(lambda host=host: self.admin(host, "status").count("\nUN ") == len(running), "all nodes to be up")

    def kill(self, hosts):
        for host in hosts:
            self.nodes[host].kill()

    def wait_for_replication(self, hosts):
        for host in hosts:
            wait_for(lambda host=host: "replication change" not in self.admin(host, "netstats"), "the change to end", seconds=120)

    def connect(self, address):
        password = (self.home / "password").read_text().strip()
        return pymongo.MongoClient(address, username="admin", password=password, tlsCAFile=str(self.home / "ca.pem"))

    def deposit(self, host):
        """Returns the number of all deposits, which shows whether one was lost."""
        with self.connect(host) as client:
            return client.bank.accounts.find_one_and_update({"_id": 1}, {"$inc": {"n": 1}}, upsert=True, return_document=True)["n"]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    site = Site(tmp_path_factory.mktemp("site"))
    try:
        site.run(*blocks("install.md", "1. Make the certificates and a password"))
        site.deploy(EAST)
        site.start(EAST)
        site.run(*blocks("cluster.md", "Three zones"))
        yield site
    finally:
        site.kill(site.nodes)


def test_the_load_balancer_avoids_a_failed_zone(site):
    (configuration,) = blocks("cluster.md", "Behind a load balancer")
    (site.home / "haproxy.cfg").write_text(configuration.replace("bind :", f"bind {BALANCER}:"))
    address = re.search(r"`(mongodb://.*?)`", read_page("cluster.md"))[1]
    address = address.replace("@balancer", f"@{BALANCER}").replace("ca.pem", str(site.home / "ca.pem"))
    with Process(site.folder / "haproxy.log") as balancer:
        before = site.deposit(EAST[0])
        site.kill(EAST[:1])
        balancer.spawn(ROOT / "tools/lib/haproxy", "-db", "-n", 100, "-f", site.home / "haproxy.cfg")
        balancer.wait_for_output("node1 is DOWN")
        assert [site.deposit(address) - before for _ in EAST] == [1, 2, 3]
        site.start(EAST[:1])
        balancer.wait_for_output("node1 is UP, reason: Layer7 check passed")


def test_the_ca_is_replaced_while_the_cluster_serves(site):
    old = shutil.copytree(site.folder / EAST[0] / "etc", site.folder / "old")
    before = site.deposit(EAST[0])
    for number, step in enumerate(blocks("security.md", "Replace the CA")):
        site.run(step)
        assert site.deposit(EAST[number]) == before + number + 1
    former_node = ssl.create_default_context(cafile=site.home / "ca.pem")
    former_node.load_cert_chain(old / "node.pem", old / "node.key")
    for host in EAST:
        connection = former_node.wrap_socket(socket.create_connection((host, 7000), timeout=60), server_hostname=host)
        with connection, pytest.raises(ssl.SSLError, match="UNKNOWN_CA"):
            connection.recv(1)


def test_the_whole_cluster_stops_and_starts(site):
    stop, start, wait = blocks("monitoring.md", "Stop and start a whole cluster")
    before = site.deposit(EAST[0])
    for host in EAST:
        assert site.run(stop, host) == "systemctl stop\n"
        assert site.nodes[host].terminate() == 0
    for host in EAST:
        assert site.run(start, host) == "systemctl start\n"
        site.launch(host)
    site.run(wait)
    assert site.deposit(EAST[2]) == before + 1


def add_west(site):
    (certificates,) = blocks("install.md", "1. Make the certificates and a password")
    site.run(f"rm -rf {' '.join(f'{host} ../{host}/*' for host in WEST)}")
    site.run(certificates[certificates.index("for node") :].replace(" ".join(EAST), " ".join(WEST)))
    site.deploy(WEST)
    site.start(WEST)
    site.run(*blocks("cluster.md", "Add a data center"))
    site.wait_for_replication(EAST[:1] + WEST)


def test_a_data_center_is_added_and_retired(site):
    before = site.deposit(EAST[0])
    add_west(site)
    assert site.deposit(WEST[0]) == before + 1
    site.kill(WEST)
    assert site.deposit(EAST[0]) == before + 2
    site.start(WEST)
    alter, remove = blocks("cluster.md", "Retire a data center")
    site.run(alter)
    site.wait_for_replication(EAST[:1] + WEST)
    site.run(remove)
    site.kill(WEST)
    wait_for(lambda: "west" not in site.admin(EAST[0], "status"), "west to leave")
    assert site.deposit(EAST[0]) == before + 3


def test_west_takes_over_when_east_is_lost(site):
    before = site.deposit(EAST[0])
    lost = re.findall(r"[\da-f]{8}-[\da-f-]{27}", site.admin(EAST[0], "status"))
    add_west(site)
    for host in EAST:
        # A crash would take the others 20 s to notice.
        site.nodes[host].terminate()
    # For five seconds after its start, a node declares nobody lost.
    time.sleep(5)
    shell = f"tholos shell --host {WEST[0]} -e"
    assert "(1 rows)" in site.run(f"{shell} 'CONSISTENCY LOCAL_QUORUM; SELECT id FROM bank.accounts'")
    site.run(f"! {shell} 'CONSISTENCY QUORUM; SELECT id FROM bank.accounts'")
    (commands,) = blocks("troubleshooting.md", "When a data center is lost")
    site.run(commands.replace("ID1 ID2 ID3", " ".join(lost)))
    site.wait_for_replication(WEST)
    assert "east" not in site.admin(WEST[0], "status")
    assert site.deposit(WEST[1]) == before + 1
