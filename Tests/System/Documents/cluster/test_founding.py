# SPDX-License-Identifier: Apache-2.0
"""A cluster is founded once, whichever node starts first or loses its data."""

import shutil
import signal
import subprocess
import urllib.error
import urllib.request

import pytest
from nodes import PATIENT, free_port, wait_for

SMALL = {"num_shards": 1, "num_tokens": 2, "auto_repair": "disabled"}
UNSHARE = ["unshare", "--map-root-user", "--mount"]


def readiness(node):
    """The answer of /ready; empty before the port is open."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/ready", timeout=30) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError:
        return ""


def wait_until_all_are_up(nodes):
    for node in nodes:
        node.wait_until_ready()
    for node in nodes:
        wait_for(lambda node=node: node.admin("status").count("\nUN ") == len(nodes), "all nodes to be up")


def order_ids(node):
    with node.connect(directConnection=True) as client:
        return sorted(order["_id"] for order in client.shop.orders.find())


def lose_data(node):
    node.kill()
    shutil.rmtree(node.data)


def test_identical_seeds_found_one_cluster_and_an_emptied_node_rejoins_it(new_node):
    nodes = [new_node(**SMALL, **PATIENT) for _ in range(3)]
    for node in reversed(nodes):
        node.settings["seeds"] = ",".join(f"127.0.0.1:{each.storage_port}" for each in nodes)
        node.launch()
    wait_until_all_are_up(nodes)
    assert sum("Founding a new cluster" in node.read_log() for node in nodes) == 1
    with nodes[1].connect() as client:
        client.shop.orders.insert_many([{"_id": number} for number in range(3)])

    # As its own only seed, it learns of the cluster only because the members contact it.
    first = nodes[0]
    first.terminate()
    lose_data(first)
    first.settings["seeds"] = f"127.0.0.1:{first.storage_port}"
    first.start()
    assert "replacing it from the other replicas" in first.read_log()
    assert order_ids(first) == [0, 1, 2]
    wait_until_all_are_up(nodes)


def test_a_second_cluster_stops_serving_and_keeps_its_data(new_node):
    first, second = new_node(**SMALL, **PATIENT), new_node(**SMALL, **PATIENT)
    for node in (first, second):
        node.settings["seeds"] = f"127.0.0.1:{first.storage_port}"
        node.launch()
    wait_until_all_are_up([first, second])
    second.freeze()
    lose_data(first)
    with first.start().connect() as client:
        client.shop.orders.insert_one({"_id": 7})

    second.process.send_signal(signal.SIGCONT)
    wait_for(lambda: "second cluster" in readiness(first), "the first node to stop serving")
    wait_for(lambda: "start this node with another cluster_name" in first.read_log(), "the advice")
    assert readiness(second) == "ok\n"

    second.kill()
    first.terminate()
    first.launch()
    wait_for(lambda: "second cluster" in readiness(first), "the restarted node to remember")
    first.kill()
    first.settings["cluster_name"] = "rescue"
    assert order_ids(first.start()) == [7]


def test_seed_names_that_resolve_late_and_readiness_meanwhile(new_node, tmp_path):
    if not shutil.which("unshare") or subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("the nodes need a mount namespace for an /etc/hosts of their own")
    hosts, switch = tmp_path / "hosts", tmp_path / "nsswitch.conf"
    switch.write_text("hosts: files\n")
    mounts = f"mount --bind {hosts} /etc/hosts && mount --bind {switch} /etc/nsswitch.conf"
    port = free_port()
    nodes = [new_node(**SMALL, storage_port=port, seeds="db-0,db-1") for _ in range(3)]

    def start_before_the_names_resolve(network, is_waiting):
        hosts.write_text("")
        for index, node in enumerate(nodes):
            node.kill()
            node.prefix = [*UNSHARE, "sh", "-c", f'{mounts} && exec "$0" "$@"']
            node.settings["listen_address"] = f"{network}.{index + 1}"
            node.launch()
        wait_for(lambda: all(is_waiting(node) for node in nodes), "the nodes to wait for their seeds")
        hosts.write_text(f"{network}.1 db-0\n{network}.2 db-1\n")
        wait_until_all_are_up(nodes)
        wait_for(lambda: all(readiness(node) == "ok\n" for node in nodes), "all nodes to be ready")

    start_before_the_names_resolve("127.0.1", lambda node: "cannot resolve db-0, db-1" in node.read_log())
    start_before_the_names_resolve("127.0.2", lambda node: readiness(node).startswith("cut off from its cluster"))
