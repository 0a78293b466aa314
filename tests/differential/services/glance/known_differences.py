"""The differences from Glance that docs/compatibility/glance.md lists."""

from tests.differential.services.definition import Known

_STORES, _FAILED = "Stores and import methods", "Data that were refused"
_PATCHES, _TAGS = "Patches without permission", "Tags in a path that are not ASCII"

KNOWN = (
    Known(_STORES, "GET /info/import", r"body\.import-methods\.value", ".*web-download.*"),
    Known(_STORES, r'"replace", "path": "/stores"', "status", "409", "403"),
    Known(
        _FAILED, r"data\.(formats|unsafe_data): .* GET", r"body\.(checksum|os_hash_algo|os_hash_value)", ".*", "None"
    ),
    Known(_FAILED, "import_of_another_format: .* GET", r"body\.(status|size)", "importing|10", "queued|None"),
    Known(
        "Requests that fail in Glance", r'"member": "x{256}|POST /images \[\]|"path": "/x{256}', "status", "500", "400"
    ),
    Known("Hash in a new image", r'POST /images {"os_hash_(algo|value)"', "status", "201", "403"),
    Known(_PATCHES, r'(reader|other) PATCH .* \[\]|member PATCH .*"add", "path": "/owner"', "status", "200", "403"),
    Known("Repeated parameters in links", r"\b(name|tag|sort_key)=\w+&\1=", r"body\.first"),
    Known("Marker of another project", r"lists\.pages: .*marker=<image", "status", "403", "400"),
    Known(_TAGS, "PUT .*/tags/%F0", "status", "204", "400"),
    Known(_TAGS, r"records\.tags: member GET", r"body\.tags", ".*Ã©.*", ".*'é'.*"),
)
