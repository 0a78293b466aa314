"""Cases for the metadata API, and for what all operations of the Compute API share."""

from tests.differential.cases import UNKNOWN, Case, Request

_OPENSTACK_VERSIONS = (
    "2012-08-10", "2013-04-04", "2013-10-17", "2015-10-15", "2016-06-30", "2016-10-06", "2017-02-22", "2018-08-27",
    "2020-10-14", "2025-04-04", "latest", "2000-01-01", "2100-01-01",
)  # fmt: skip
_OPENSTACK_FILES = (
    "", "meta_data.json", "user_data", "password", "vendor_data.json", "vendor_data2.json", "network_data.json",
    "unknown",
)  # fmt: skip
_EC2_VERSIONS = (
    "1.0",
    "2007-01-19",
    "2007-03-01",
    "2007-08-29",
    "2007-10-10",
    "2007-12-15",
    "2008-02-01",
    "2008-09-01",
    "2009-04-04",
)
_EC2_FILES = (
    "ami-id", "ami-launch-index", "ami-manifest-path", "hostname", "instance-action", "instance-id", "instance-type",
    "local-hostname", "local-ipv4", "public-hostname", "public-ipv4", "reservation-id", "security-groups", "placement/",
    "placement/availability-zone", "public-keys/", "public-keys/0", "public-keys/0/openssh-key",
    "block-device-mapping/",
    "block-device-mapping/ami", "block-device-mapping/root", "unknown",
)  # fmt: skip
_METADATA_PATHS = (
    "/", "/openstack", "/openstack/", "/ec2", "/ec2/latest/meta-data/hostname", "/openstack//latest/./meta_data.json",
    "/latest/../latest/user-data", "/OPENSTACK", "/openstack/content/0000", "/2100-01-01/meta-data/",
    "/latest/user-data",
    *(f"/openstack/{version}/{name}" for version in _OPENSTACK_VERSIONS for name in _OPENSTACK_FILES),
    *(f"/{version}/{name}" for version in _EC2_VERSIONS for name in ("", "meta-data/")),
    *(f"/latest/meta-data/{name}" for name in _EC2_FILES),
)  # fmt: skip


def _ask_metadata(server, path, method="GET", body=None, **headers):
    sent = {"X-Instance-ID": f"<{server}>", "X-Tenant-ID": "<project>", "X-Forwarded-For": "10.0.200.200"}
    sent |= {name.replace("_", "-"): value for name, value in headers.items()}
    kept = tuple((name, value) for name, value in sent.items() if value is not None)
    return Request(method, path, body, None, None, "metadata", kept)


def build_metadata_cases():
    """Yield each path for a plain server and for one that uses many features, and requests with wrong headers."""
    for server, given in (("networked server", ("attached volume",)), ("server", ())):
        for path in _METADATA_PATHS:
            yield Case(f"metadata: {path}", (_ask_metadata(server, path),), given)
    for headers in (
        {"X_Instance_ID": None},
        {"X_Instance_ID": UNKNOWN},
        {"X_Instance_ID": "<SERVER>"},
        {"X_Instance_ID_Signature": "wrong"},
        {"X_Tenant_ID": None},
        {"X_Tenant_ID": "<other project>"},
    ):
        yield Case(
            "metadata: headers", (_ask_metadata("server", "/latest/meta-data/hostname", **headers),), ("server",)
        )
    path = "/openstack/latest/password"
    for body in (b"Secret", b"", b"a" * 1020, b"a" * 1021):
        post, get = _ask_metadata("server", path, "POST", body), _ask_metadata("server", path)
        stored = Request("GET", "/servers/<server>/os-server-password")
        yield Case("metadata: password", (post, get, stored, post, stored.but(method="DELETE"), get))


def build_protocol_cases():
    """Yield requests with unusual versions, media types, paths, methods and bodies."""
    flavor = Request("GET", "/flavors/42", version=None)
    post = Request("POST", "/os-server-groups", {"server_group": {"name": "Near", "policy": "affinity"}})
    versions = ("2.0", "2.1", "2.104", "2.105", "3.1", "latest", "LATEST", "2", "2.01", "2.1.1", "", "a")
    requests = (
        *(flavor.but(headers=(("OpenStack-API-Version", f"compute {text}".strip()),)) for text in versions),
        *(flavor.but(headers=(("X-OpenStack-Nova-API-Version", text),)) for text in versions),
        *(
            flavor.but(headers=(("OpenStack-API-Version", text),))
            for text in ("Compute 2.61", "volume 3.1, compute 2.61")
        ),
        flavor.but(service="legacy", headers=(("OpenStack-API-Version", "compute 2.61"),)),
        *(
            flavor.but(headers=(("Accept", text),))
            for text in ("*/*", "application/xml", "text/html, application/json")
        ),
        *(flavor.but(method=method) for method in ("HEAD", "PATCH", "POST", "OPTIONS")),
        *(
            flavor.but(path=path)
            for path in ("/flavors/42/", "/flavors/42.json", "/FLAVORS/42", "/unknown", "", "/flavors//42")
        ),
        *(flavor.but(path=f"/<{project}>/flavors/42") for project in ("project", "other project")),
        *(flavor.but(service="root", path=path, user=None) for path in ("/", "/v2", "/v2/", "/v2.1", "/v2.1/")),
        flavor.but(user=None),
        flavor.but(headers=(("X-Auth-Token", "wrong"),)),
        *(post.but(body=body) for body in (None, b"", b"{", b"[]", b"null", b"7", b"\xff", b"{}")),
        *(
            post.but(headers=(("Content-Type", text),))
            for text in ("text/plain", "application/xml", "application/json; charset=utf-8")
        ),
        *(
            post.but(path="/servers/<server>/action", body=body)
            for body in ({}, {"unknown": None}, {"lock": None, "pause": None})
        ),
    )  # fmt: skip
    for request in requests:
        yield Case("protocol", (request,), changes=("server groups",))
