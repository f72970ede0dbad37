# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of docs/install.md on four hosts."""

import json
import re
import ssl

import pymongo
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster
from containers import fetch, publish
from nodes import BINARY, ROOT, wait_for

# Each host changes only its own overlays of this machine's folders.
MACHINE = r"""
cd "$machines/$(hostname)"
cat /etc/hosts >hosts
echo "127.0.1.1 $(hostname)" | cat - hosts >debian-hosts
for folder in /etc /usr /var/lib /var/log; do
    mkdir -p upper$folder scratch$folder
    mount -t overlay overlay -o lowerdir=$folder,upperdir=upper$folder,workdir=scratch$folder $folder
done
cp debian-hosts /etc/hosts
rm -rf /etc/tholos /var/lib/tholos
sudo() (umask 022; "$@")
scp() { local target=${!#}; cp "${@:1:$#-1}" "$machines/${target%:}"; }
apt() {
    if [ "$3" = prometheus ]; then groupadd -f prometheus; mkdir -p /etc/prometheus; return; fi
    test -f "$3"
    touch /usr/bin/tholos
    mount --bind "$binary" /usr/bin/tholos
    install -D -m 644 -t /etc/tholos "$checkout/conf/tholos.yaml"
    install -D -m 644 -t /usr/share/tholos "$checkout/conf/tholos-alerts.yml"
    sh "$checkout/packaging/debian/postinst" configure
}
systemctl() {
    if [ "${!#}" = prometheus ]; then "$checkout/tools/lib/prometheus" --config.file /etc/prometheus/prometheus.yml & return; fi
    cd /var/lib/tholos
    setpriv --reuid=tholos --regid=tholos --clear-groups $(sed -n 's/^ExecStart=//p' "$checkout/packaging/tholos.service") &
}
"""


def test_the_guide_works_as_printed(new_host, tmp_path):
    page = (ROOT / "docs/install.md").read_text().split("\n## Deploy three nodes\n")[1].split("\n## ")[0]
    blocks = re.findall(r"```sh\n# On (.*?)\n(.*?)```", page, re.DOTALL)
    assert len(blocks) == page.count("```") // 2
    station, *nodes = hosts = [new_host(name) for name in ["workstation", "db1", "db2", "db3"]]
    publish({host.name: host.address for host in hosts})
    for host in hosts:
        (tmp_path / host.name).mkdir()
    home = tmp_path / station.name
    (home / "tholos_0.deb").touch()

    def follow(host, place):
        steps = [f"{commands}echo Step {number} done\n" for number, (where, commands) in enumerate(blocks, 1) if where == place]
        script = f"machines='{tmp_path}' checkout='{ROOT}' binary='{BINARY}'{MACHINE}{''.join(steps)}sleep 600"
        return host.start(script, tmp_path / f"{host.name}.log")

    operator = follow(station, "the workstation")
    operator.wait_for_line("Step 1 done")
    for process in [follow(node, "each node") for node in nodes]:
        process.wait_for_line("Ready in")
    operator.wait_for_line(f"Step {len(blocks)} done")
    assert operator.log.read_text().count("\nUN ") == 3

    password = (home / "password").read_text().strip()
    with pymongo.MongoClient(f"mongodb://admin:{password}@db1,db2,db3/?tls=true&tlsCAFile={home}/ca.pem") as client:
        assert client.shop.orders.find_one()["item"] == "tea"
    context = ssl.create_default_context(cafile=home / "ca.pem")
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    with Cluster(["db1"], ssl_context=context, auth_provider=PlainTextAuthProvider("admin", password)) as cluster:
        assert len(cluster.connect(wait_for_all_pools=True).get_pool_state()) == 3

    def is_scraped():
        answer = fetch(f"http://{station.address}:9090/api/v1/query?query=tholos_ready")
        return answer and [series["value"][1] for series in json.loads(answer)["data"]["result"]] == ["1"] * 3

    wait_for(is_scraped, "Prometheus to scrape all nodes")
