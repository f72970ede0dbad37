# SPDX-License-Identifier: Apache-2.0
"""Cluster-wide settings, every node's figures and the Grafana dashboard, on three nodes with logins and TLS."""

import base64
import contextlib
import http.client
import json
import math
import re
import subprocess
import time
import urllib.parse

import pymongo
import pytest
from certificates import Authority
from nodes import ROOT, Node, free_port, wait_for
from secure_node import run_tool

PASSWORD = "a password"


class Member(Node):
    def post(self, path, authorization=None, status=200, **arguments):
        basic = "Basic " + base64.b64encode(f"cassandra:{PASSWORD}".encode()).decode()
        headers = {"Content-Type": "application/json", "Authorization": authorization or basic}
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.admin_port, context=self.trust)) as connection:
            connection.request("POST", path, json.dumps(arguments) if arguments else None, headers)
            response = connection.getresponse()
            answer = json.load(response)
        assert response.status == status, answer
        return answer

    def log_in(self):
        self.session = "Bearer " + self.post("/console/api/login")["token"]

    def console(self, route, **arguments):
        return self.post(f"/console/api/{route}", self.session, **arguments)

    def cql(self, statement, **more):
        return self.console("query", language="cql", statement=statement, **more)

    def setting(self, name):
        return self.cql(f"SELECT value, origin FROM system_views.settings WHERE name = '{name}'")["rows"][0]

    def client(self):
        return self.connect(username="cassandra", password=PASSWORD, tlsCAFile=str(self.settings["internode_authority"]))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("whole")
    authority = Authority(folder / "authority")
    certificate, key = authority.issue("node")
    (folder / "password").touch(0o600)
    (folder / "password").write_text(PASSWORD)
    settings = {
        "authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer",
        "initial_superuser_password_file": folder / "password",
        "client_encryption": "required", "client_certificate": certificate, "client_key": key,
        "internode_encryption": "all", "internode_certificate": certificate, "internode_key": key,
        "internode_authority": authority.file,
        "read_request_timeout": "1m", "write_request_timeout": "1m", "range_request_timeout": "1m", "num_shards": 1,
    }  # fmt: skip
    nodes = [Member(folder / f"node{number}", **settings) for number in range(3)]
    try:
        for node in nodes:
            node.settings["seeds"] = f"127.0.0.1:{nodes[0].storage_port}"
            node.trust = authority.context()
            node.launch()
        for node in nodes:
            node.wait_until_ready().log_in()
        wait_for(lambda: all(node.console("describecluster")["live"] == 3 for node in nodes), "all nodes to see each other")
        nodes[0].cql("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
        nodes[0].cql("CREATE TABLE shop.rows (id int PRIMARY KEY)")
        with nodes[0].client() as client:
            client.shop.items.create_index("size")
            client.shop.items.insert_many({"_id": number, "size": number} for number in range(50))
        yield nodes
    finally:
        for node in nodes:
            node.kill()


@contextlib.contextmanager
def cluster_settings(node, **settings):
    for name, value in settings.items():
        node.post("/v1/setclustersetting", name=name, value=value)
    try:
        yield
    finally:
        for name in settings:
            node.post("/v1/resetclustersetting", name=name)


@pytest.fixture
def prometheus(cluster, tmp_path):
    """A function that gives the series of a query; None while the server starts."""
    job = {
        "job_name": "tholos", "scheme": "https", "scrape_interval": "1s",
        "tls_config": {"ca_file": str(cluster[0].settings["internode_authority"])},
        "basic_auth": {"username": "cassandra", "password": PASSWORD},
        "static_configs": [{"targets": [f"127.0.0.1:{node.admin_port}" for node in cluster]}],
    }  # fmt: skip
    (tmp_path / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    address = f"127.0.0.1:{free_port()}"
    program = ROOT / "tools/lib/prometheus"
    subprocess.run([program, "--version"], check=True)
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--scrape.discovery-reload-interval=100ms"]
    server = subprocess.Popen([program, *options, f"--web.listen-address={address}"], cwd=tmp_path)

    def series(query):
        assert server.poll() is None
        for name, value in {"$job": "tholos", "$instance": ".*", "$keyspace": "shop", "$__rate_interval": "1m"}.items():
            query = query.replace(name, value)
        with contextlib.suppress(ConnectionError), contextlib.closing(http.client.HTTPConnection(address)) as connection:
            connection.request("GET", "/api/v1/query?" + urllib.parse.urlencode({"query": query}))
            response = connection.getresponse()
            assert response.status in (200, 503), (query, response.read())
            return json.load(response)["data"]["result"] if response.status == 200 else None

    yield series
    server.kill()
    server.wait()


def test_every_query_of_the_dashboard_has_data(cluster, prometheus):
    cluster[0].post("/v1/flush")
    with cluster[0].client() as client:

        def is_scraped_under_load():
            assert len(list(client.shop.items.find())) == 50
            return len(prometheus("count_over_time(tholos_ready[1m]) > 2") or []) == 3

        wait_for(is_scraped_under_load, "three scrapes of each node")
    dashboard = json.loads((ROOT / "conf/tholos-dashboard.json").read_text())
    targets = [target for panel in dashboard["panels"] if panel["type"] != "row" for target in panel["targets"]]
    queries = [(target["expr"], re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))) for target in targets]
    for variable in dashboard["templating"]["list"][1:]:
        selector, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
        queries.append((f"count by ({label}) ({selector})", [label]))
    for query, labels in queries:
        found = wait_for(lambda query=query: prometheus(query), query, seconds=10)
        assert all(math.isfinite(float(each["value"][1])) for each in found), query
        legends = {tuple(each["metric"][label] for label in labels) for each in found}
        assert len(legends) == len(found), query


def test_every_console_has_the_figures_of_all_nodes(cluster):
    for number, node in enumerate(cluster, 1):
        with node.client() as client:
            for _ in range(number):
                client.shop.items.find_one({"size": 7})
    # The counts outlast a change of another part of the schema.
    cluster[0].cql("CREATE TABLE shop.other (id int PRIMARY KEY)")
    for node in cluster:

        def reports(route, node=node, **arguments):
            return [each.get("report", {}) for each in node.console(route, **arguments)["nodes"]]

        indexes = reports("indexstats", keyspace="shop", table="items")
        assert sorted(index["uses"] for report in indexes for index in report if index["name"] == "size_1") == [1, 2, 3]
        wait_for(lambda: all("latest" in report for report in reports("nodestats")), "a sample of each node")
        for report in reports("nodestats", seconds="3600"):
            first = report["history"][0]
            assert first["cpu_cores"] > 0 and first["memory_bytes"] > 1 << 20 and report["uptime_seconds"] >= 5
            assert 0 < first["disk_used_bytes"] <= report["disk_size_bytes"] and 0 <= time.time() - first["time"] / 1000 < 3600
    assert "0 to 3600" in cluster[0].console("nodestats", seconds="3601", status=400)["error"]


def test_a_setting_applies_on_the_other_nodes_and_is_audited(cluster):
    first, other, _ = cluster
    with cluster_settings(first, slow_query_threshold="0ms", hinted_handoff_throttle="2048KiB"):
        assert [node.setting("hinted_handoff_throttle") for node in cluster] == [["2MiB", "cluster"]] * 3
        assert other.console("statushandoff")["throttle"] == 2 << 20
        other.cql("SELECT * FROM shop.rows WHERE id = 4711")
        assert "4711" in str(other.cql("SELECT statement FROM system_views.slow_queries"))
    assert other.setting("slow_query_threshold") == ["500ms", "default"] and other.console("statushandoff")["throttle"] == 4 << 20
    with cluster_settings(first, native_transport_max_requests_per_second="1"), pytest.raises(AssertionError, match="rate limit"):
        for _ in range(100):
            other.cql("SELECT * FROM shop.rows WHERE id = 1")
    line = '"user":"cassandra".*"action":"setclustersetting","resource":"name=slow_query_threshold value=0ms"'
    wait_for(lambda: re.search(line, (first.data / "audit/audit.jsonl").read_text()), "the audit log")


def test_the_log_level_and_the_limits_of_documents_change(cluster):
    first, other, _ = cluster
    costly = {"$expr": {"$lt": [{"$sum": {"$range": ["$size", 300]}}, 0]}}
    endless = {"$expr": {"$lt": [{"$sum": {"$range": ["$size", 500_000]}}, 0]}}
    with other.client() as client, cluster_settings(first, document_slow_query_threshold="1ms"):
        with cluster_settings(first, log_level="error"):
            client.shop.items.find_one({"quiet": None} | costly)
        wait_for(lambda: client.shop.items.find_one({"loud": None} | costly) or "loud" in other.read_log(), "a slow query")
        assert "quiet" not in other.read_log()
        with cluster_settings(first, document_request_timeout="10ms"), pytest.raises(pymongo.errors.ExecutionTimeout):
            client.shop.items.find_one(endless)


def test_an_admin_command_overrides_the_cluster_until_its_next_change(cluster):
    first, other, _ = cluster
    with cluster_settings(first, compaction_throughput="64"):
        other.post("/v1/setcompactionthroughput", mebibytes="8")
        first.post("/v1/resetclustersetting", name="log_level")
        assert [node.setting("compaction_throughput") for node in cluster] == [["64", "cluster"], ["8", "admin"], ["64", "cluster"]]
        first.post("/v1/setclustersetting", name="compaction_throughput", value="32")
        assert [node.console("getcompactionthroughput")["mebibytes"] for node in cluster] == [32] * 3


def test_timeouts_change_and_a_node_that_was_down_catches_up(cluster):
    first, other, last = cluster
    with cluster_settings(first, read_request_timeout="50ms", write_request_timeout="50ms"):
        last.freeze()
        start = time.monotonic()
        for statement in ["INSERT INTO shop.rows (id) VALUES (1)", "SELECT * FROM shop.rows WHERE id = 1"]:
            assert "Timeout" in other.cql(statement, consistency="ALL", status=400)["error"]
        assert time.monotonic() - start < 15
        last.kill()
        assert sum("error" in node for node in first.console("nodestats")["nodes"]) == 1
    first.post("/v1/setclustersetting", name="stream_throughput", value="9MiB/s")
    last.start().log_in()
    wait_for(lambda: last.setting("stream_throughput") == ["9", "cluster"], "the setting")
    assert last.setting("read_request_timeout") == ["1m", "file"]


def test_a_lone_node_keeps_its_settings_and_refuses_bad_ones(tmp_path, monkeypatch):
    monkeypatch.setenv("THOLOS_COMPACTION_THROUGHPUT", "16")
    node = Node(tmp_path)
    try:
        node.start().admin("setclustersetting", "compaction_throughput", "64")
        node.admin("setclustersetting", "log_level", "error")
        # The second start reads the log that the first has rewritten.
        for _ in range(2):
            node.kill()
            assert "64" in node.start().admin("getcompactionthroughput")
        for name, value, error in [
            ("log_levl", "info", "did you mean log_level?"),
            ("memory", "1GiB", "memory is not mutable"),
            ("read_request_timeout", "1ms", 'expected a duration from 10ms to 10m, got "1ms"'),
        ]:
            assert error in run_tool(node, "admin", "setclustersetting", name, value, code=2)
        assert node.admin("resetclustersetting", "compaction_throughput").split()[-3:] == ["yes", "environment", "16"]
        manual = (ROOT / "docs/monitoring.md").read_text().split("| mutable settings |")[1].split("\n\n")[0]
        settings = json.loads(node.admin("--json", "getsettings"))["settings"]
        assert {each["name"] for each in settings if each["is_mutable"]} == set(re.findall(r"`(\w+)`", manual))
    finally:
        node.kill()
