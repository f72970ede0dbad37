# SPDX-License-Identifier: Apache-2.0
"""Which certificates may sign others. Private roots often lack the extensions that public ones have."""

import ssl

import pytest
from certificates import P256, Authority
from nodes import Node
from raw_ports import serves

CA = "basicConstraints=CA:true"
# Each root's common name and extensions.
ROOTS = {
    "unflagged": ("unflagged", ["subjectKeyIdentifier=hash"]),
    "no-ca": ("no-ca", ["basicConstraints=CA:false"]),
    "for-servers": ("for-servers", [CA, "extendedKeyUsage=serverAuth"]),
    "old": ("rotated", [CA]),
    "new": ("rotated", [CA]),
    "no-signer": ("no-signer", [CA, "keyUsage=digitalSignature"]),
    "pinned-server": ("pinned-server", ["extendedKeyUsage=serverAuth"]),
}


def make(authority, name, subject, extensions, issuer=None):
    """Returns a certificate that has none of the system's default extensions."""
    options = "".join(f" -addext {extension}" for extension in extensions)
    if issuer:
        options += f" -CA {issuer}.pem -CAkey {issuer}.key -addext authorityKeyIdentifier=none"
    authority.openssl(
        f"req -config bare.conf -x509 -newkey {P256} -nodes -subj /CN={subject} -keyout {name}.key -out {name}.pem{options}"
    )
    return (authority.folder / f"{name}.pem").read_text()


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    made = Authority(tmp_path_factory.mktemp("authorities") / "own")
    (made.folder / "bare.conf").write_text("[req]\ndistinguished_name = name\n[name]\n")
    return made


@pytest.fixture(scope="module")
def node(tmp_path_factory, authority):
    roots = authority.folder / "roots.pem"
    roots.write_text("".join(make(authority, name, *root) for name, root in ROOTS.items()))
    certificate, key = authority.issue("node")
    files = {"client_certificate": certificate, "client_key": key, "client_authority": roots}
    with Node(tmp_path_factory.mktemp("node"), client_encryption="required", **files) as node:
        yield node.start()


def client(authority, issuer, chain="", extensions=()):
    file = authority.folder / "client.pem"
    file.write_text(make(authority, "client", "client", extensions, issuer) + chain)
    return authority.context((file, file.with_suffix(".key")))


def assert_refused(node, context):
    with pytest.raises(ssl.SSLError, match="alert"):
        serves(node, "cql", context)


@pytest.mark.parametrize("root", ["unflagged", "no-ca", "for-servers", "old", "new"])
def test_a_trusted_root_may_sign(node, authority, root):
    assert serves(node, "cql", client(authority, root))


@pytest.mark.parametrize("like", ["unflagged", "no-ca", "for-servers"])
def test_an_intermediate_certificate_must_be_a_ca_for_clients(node, authority, like):
    assert_refused(node, client(authority, "middle", make(authority, "middle", "middle", ROOTS[like][1], issuer="new")))


@pytest.mark.parametrize("like", ["unflagged", "new"])
def test_a_root_that_only_has_a_trusted_name_is_refused(node, authority, like):
    assert_refused(node, client(authority, "stranger", make(authority, "stranger", *ROOTS[like])))


def test_a_root_whose_key_may_not_sign_certificates_is_refused(node, authority):
    assert_refused(node, client(authority, "no-signer"))


def test_the_key_usage_decides_and_not_the_netscape_type(node, authority):
    netscape = "nsCertType=server"
    assert serves(node, "cql", client(authority, "old", extensions=[netscape]))
    assert_refused(node, client(authority, "old", extensions=[netscape, "extendedKeyUsage=serverAuth"]))
    assert_refused(node, client(authority, "no-signer", extensions=[netscape]))


def test_a_self_signed_client_is_served_only_if_it_is_trusted(node, authority):
    def context(name):
        return authority.context([authority.folder / f"{name}.{kind}" for kind in ("pem", "key")])

    make(authority, "stranger", *ROOTS["pinned-server"])
    assert serves(node, "cql", context("pinned-server"))
    assert_refused(node, context("stranger"))
