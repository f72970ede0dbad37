# SPDX-License-Identifier: Apache-2.0
"""The chart on a control plane alone. No node runs: the tests report the pods' readiness themselves."""

import base64
import json
import re
import time

import pytest
from containers import run
from control_plane import NAMESPACE, ControlPlane
from nodes import ROOT, wait_for
from processes import wait_for_value
from release import CHART

NAMES = ["db-0", "db-1", "db-2"]


class Pods:
    """The release `db`."""

    def __init__(self, api):
        self.api = api

    def upgrade(self, values, code=0):
        return run("helm", "upgrade", "--install", "db", CHART, "--reuse-values", "-f", "-", input=json.dumps(values), code=code)

    def get(self, path):
        return self.api.call("GET", f"{NAMESPACE}/{path}")

    def ids(self):
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.get("pods")["items"]}

    def report(self, name, is_ready, since="2020-01-01T00:00:00Z"):
        wait_for(lambda: name in self.ids(), name)
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": since}]}
        self.api.call("PATCH", f"{NAMESPACE}/pods/{name}/status", {"status": status})

    def expect_replaced(self, before, names):
        """Waits until these pods are new, and checks that the others then stay."""

        def replaced():
            now = self.ids()
            return now.keys() == before.keys() and [name for name in NAMES if now[name] != before[name]]

        wait_for_value(replaced, names)
        time.sleep(3)
        assert replaced() == names


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    running = ControlPlane(tmp_path_factory.mktemp("control"))
    yield running
    running.stop()


@pytest.fixture
def pods(api):
    """Each test installs the release again, so a guard must also work after its predecessor was removed."""
    release = Pods(api)
    release.upgrade({})
    for name in NAMES:
        release.report(name, True)
    # The API server loads policies once a second.
    time.sleep(3)
    yield release
    run("helm", "uninstall", "db")
    wait_for_value(release.ids, {})
    run("kubectl", "delete", "pvc,secret", "--all")


def test_the_manual_enlarges_the_volumes_without_a_restart(pods):
    storage = {"metadata": {"name": "growing"}, "provisioner": "example.com/none", "allowVolumeExpansion": True}
    pods.api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)
    for name in NAMES:
        path = f"{NAMESPACE}/persistentvolumeclaims/data-{name}"
        pods.api.call("PATCH", path, {"spec": {"storageClassName": "growing"}})
        pods.api.call("PATCH", f"{path}/status", {"status": {"phase": "Bound", "capacity": {"storage": "20Gi"}}})
    before = pods.ids()
    assert "Enlarge the volumes" in pods.upgrade({"storage": {"size": "40Gi"}}, code=1)
    page = (ROOT / "docs/install.md").read_text()
    run("bash", "-ec", re.search(r"### Enlarge the volumes.*?```sh\n(.*?)```", page, re.DOTALL)[1], cwd=ROOT)
    pods.expect_replaced(before, [])
    pods.upgrade({"replicas": 4})
    wait_for(lambda: "db-3" in pods.ids(), "a fourth pod")
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in pods.get("persistentvolumeclaims")["items"]] == [
        "40Gi"
    ] * 4


def test_a_rollout_waits_for_every_unready_pod(pods):
    before = pods.ids()
    pods.report("db-0", False)
    pods.upgrade({"settings": {"slow_query_threshold": "1s"}})
    pods.expect_replaced(before, [])
    pods.report("db-0", True)
    pods.expect_replaced(before, ["db-2"])
    pods.report("db-0", False)
    pods.report("db-2", True)
    pods.expect_replaced(before, ["db-2"])
    # A pod that has only just become ready does not count yet.
    pods.report("db-0", True, since=time.strftime("%FT%TZ", time.gmtime()))
    pods.expect_replaced(before, ["db-2"])
    pods.expect_replaced(before, ["db-1", "db-2"])
    pods.report("db-1", True)
    pods.expect_replaced(before, NAMES)


def test_the_guard_lets_an_operator_delete_the_unready_pod_and_stop_all(pods):
    before = pods.ids()
    pods.report("db-0", False)
    pods.upgrade({"podLabels": {"team": "data"}})
    assert "another Tholos pod is not ready" in run("kubectl", "delete", "pod", "db-1", code=1)
    run("kubectl", "delete", "pod", "db-0")
    pods.expect_replaced(before, ["db-0"])
    assert pods.get("pods/db-0")["metadata"]["labels"]["team"] == "data"
    run("kubectl", "scale", "statefulset", "db", "--replicas", 0)
    wait_for_value(pods.ids, {})


def test_the_guard_can_be_turned_off(pods):
    before = pods.ids()
    pods.report("db-0", False)
    assert "guardRollouts is off" in pods.upgrade({"guardRollouts": False, "podLabels": {"team": "data"}})
    pods.expect_replaced(before, ["db-2"])


def test_the_certificate_has_the_announced_and_the_outside_names(pods):
    values = {"clientTLS": {"extraNames": ["db.example.com", "192.0.2.7"]}, "settings": {"document_replica_set": "rs0"}}
    assert "Delete the secret db-client-tls" in pods.upgrade(values, code=1)
    run("kubectl", "delete", "secret", "db-client-tls")
    pods.upgrade(values)
    certificate = pods.get("secrets/db-client-tls")["data"]["tls.crt"]
    pods.upgrade({})
    assert pods.get("secrets/db-client-tls")["data"]["tls.crt"] == certificate
    announced = re.search("broadcast_document_address: (.*)", pods.get("configmaps/db")["data"]["tholos.yaml"])[1]
    for check in [
        ("-checkhost", announced.replace("${POD_NAME}", "db-1")),
        ("-checkhost", "db.example.com"),
        ("-checkip", "192.0.2.7"),
    ]:
        assert "does match" in run("openssl", "x509", "-noout", *check, input=base64.b64decode(certificate).decode())


def test_pods_take_accounts_variables_labels_and_a_priority(pods):
    variable = {"name": "AWS_REGION", "value": "here"}
    backup = {"destination": "s3://b/p", "env": [variable], "caSecret": "ca", "serviceAccountName": "saver"}
    labels = {"team": "data", "app.kubernetes.io/name": "other"}
    assert "needs credentials" in pods.upgrade({"backup": {"destination": "s3://b/p"}}, code=1)
    pods.upgrade(
        {"backup": backup, "env": [variable], "serviceAccountName": "own", "podLabels": labels, "priorityClassName": "high"}
    )
    node = pods.api.call("GET", "/apis/apps/v1/namespaces/default/statefulsets/db")["spec"]["template"]
    job = pods.api.call("GET", "/apis/batch/v1/namespaces/default/cronjobs/db-backup")["spec"]["jobTemplate"]["spec"]["template"]
    for template, account in [(node, "own"), (job, "saver")]:
        assert template["metadata"]["labels"].items() >= {"team": "data", "app.kubernetes.io/name": "tholos"}.items()
        assert (template["spec"]["serviceAccountName"], template["spec"]["priorityClassName"]) == (account, "high")
        assert variable in template["spec"]["containers"][0]["env"]
    (container,) = job["spec"]["containers"]
    assert {"name": "AWS_CA_BUNDLE", "value": "/etc/secrets/s3-ca/ca.crt"} in container["env"]
    assert {"name": "s3-ca", "mountPath": "/etc/secrets/s3-ca"} in container["volumeMounts"]
    assert "yes" in run("kubectl", "auth", "can-i", "get", "nodes", "--as", "system:serviceaccount:default:own")
