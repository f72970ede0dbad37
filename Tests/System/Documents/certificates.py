# SPDX-License-Identifier: Apache-2.0
"""Makes certificates with the openssl command."""

import shutil
import ssl
import subprocess
import time

P256 = "ec -pkeyopt ec_paramgen_curve:P-256"
P521 = "ec -pkeyopt ec_paramgen_curve:P-521"
CURRENT = ("20200101000000Z", "20990101000000Z")
EXPIRED = ("20200101000000Z", "20200102000000Z")
FUTURE = ("20980101000000Z", "20990101000000Z")
CONFIGURATION = """
[ca]
default_ca = own
[own]
database = index.txt
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
copy_extensions = copy
policy = anything
[anything]
commonName = supplied
"""


def from_now(start, end):
    """The dates for a certificate, from two numbers of seconds."""
    return tuple(time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + seconds)) for seconds in (start, end))


def bundle(file, *parts):
    """Joins PEM files. The result appears at once, since a node may be reading it."""
    new = file.with_suffix(".new")
    new.write_bytes(b"".join(part.read_bytes() for part in parts))
    return new.replace(file)


class Authority:
    """A CA in a folder of its own. `file` is its certificate."""

    def __init__(self, folder, days=3650, key=P256, digest="sha256"):
        folder.mkdir(parents=True)
        self.folder = folder
        self.file = folder / "ca.pem"
        (folder / "index.txt").touch()
        (folder / "ca.conf").write_text(CONFIGURATION)
        self.openssl(f"req -x509 -newkey {key} -{digest} -nodes -days {days} -subj /CN={folder.name} -keyout ca.key -out ca.pem")

    def openssl(self, arguments):
        subprocess.run(["openssl", *arguments.split()], cwd=self.folder, check=True, capture_output=True)

    def issue(self, name, names="IP:127.0.0.1", key=P256, usage=None, dates=CURRENT, digest="sha256", more=()):
        """Returns the files of a new certificate and its key."""
        extensions = f"-addext subjectAltName={names}" + (f" -addext extendedKeyUsage={usage}" if usage else "")
        extensions += "".join(f" -addext {extension}" for extension in more)
        self.openssl(f"req -newkey {key} -nodes -subj /CN={name} {extensions} -keyout {name}.key -out {name}.csr")
        self.openssl(
            f"ca -batch -notext -config ca.conf -cert ca.pem -keyfile ca.key -startdate {dates[0]} -enddate {dates[1]}"
            f" -md {digest} -in {name}.csr -out {name}.pem"
        )
        return self.folder / f"{name}.pem", self.folder / f"{name}.key"

    def subordinate(self, name, more=("basicConstraints=critical,CA:true",), **options):
        """A CA that this one has signed."""
        made = Authority(self.folder / name)
        for file in self.issue(name, more=more, **options):
            shutil.copy(file, made.file.with_suffix(file.suffix))
        return made

    def revocation_list(self, name, *revoked, dates=CURRENT):
        """Returns the file of a list with just these certificates."""
        (self.folder / "index.txt").write_text("")
        own = "ca -config ca.conf -cert ca.pem -keyfile ca.key"
        for certificate in revoked:
            self.openssl(f"{own} -revoke {certificate}")
        self.openssl(f"{own} -gencrl -crl_lastupdate {dates[0]} -crl_nextupdate {dates[1]} -out {name}.crl")
        return self.folder / f"{name}.crl"

    def context(self, identity=None):
        """For a client that trusts this authority."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.file)
        if identity:
            context.load_cert_chain(*identity)
        return context
