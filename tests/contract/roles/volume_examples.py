"""Requests to the volume service, for the table of roles."""

from __future__ import annotations

from kilonova.embedded.volumes.app import VERSIONS
from tests.contract.roles.examples import Examples, ResourceRecipe
from tests.contract.roles.over_limit_examples import labels

_OWN, _MEMBERS = "/v3/<own project>", "/v3/<project>"
_ACTION = "POST /v3/volumes/{id}/action "
_VOLUME = {"volume": {"size": 1, "metadata": {"colour": "colour"}}}
_ATTACHMENT = {"attachment": {"volume_uuid": "<lone volume>", "connector": {"host": "sim-0001"}}}
_SNAPSHOT = {"snapshot": {"volume_id": "<lone volume>"}}
_PRIVATE = {"volume_type": {"name": "<new>", "os-volume-type-access:is_public": False}}
_ENCRYPTION = {"encryption": {"provider": "luks", "control_location": "front-end"}}
_LABEL = {"metadata": {"colour": "colour"}}

THINGS = {
    "image": ResourceRecipe(
        "/v2/images?name=cirros-0.6.3-x86_64-disk", None, "images.0.id", method="GET", service="/image",
    ),
    "volume": ResourceRecipe(f"{_MEMBERS}/volumes", _VOLUME, "volume.id"),
    "lone volume": ResourceRecipe(f"{_MEMBERS}/volumes", {"volume": {"size": 1}}, "volume.id", once=True),
    "image volume": ResourceRecipe(f"{_MEMBERS}/volumes", {"volume": {"size": 1, "imageRef": "<image>"}}, "volume.id"),
    "full volume": ResourceRecipe(f"{_MEMBERS}/volumes", {"volume": {"size": 1, "metadata": labels(256)}}, "volume.id"),
    "label": ResourceRecipe(f"{_MEMBERS}/volumes/<volume>/metadata", _LABEL, "metadata.colour"),
    "snapshot": ResourceRecipe(f"{_MEMBERS}/snapshots", _SNAPSHOT, "snapshot.id"),
    "lone snapshot": ResourceRecipe(f"{_MEMBERS}/snapshots", _SNAPSHOT, "snapshot.id", once=True),
    "full snapshot": ResourceRecipe(f"{_MEMBERS}/snapshots", {
        "snapshot": {"volume_id": "<volume>", "metadata": labels(256)}}, "snapshot.id"),
    "snapshot label": ResourceRecipe(f"{_MEMBERS}/snapshots/<snapshot>/metadata", _LABEL, "metadata.colour"),
    "attachment": ResourceRecipe(f"{_MEMBERS}/attachments", _ATTACHMENT, "attachment.id"),
    "attaching volume": ResourceRecipe(f"{_MEMBERS}/attachments", _ATTACHMENT, "attachment.volume_id", once=True),
    "image label": ResourceRecipe(f"{_MEMBERS}/volumes/<volume>/action", {"os-set_image_metadata": _LABEL},
       "metadata.colour",
                         once=True),
    "type": ResourceRecipe(f"{_OWN}/types", {"volume_type": {"name": "<new>", "extra_specs": {"multiattach": "x"}}},
                  "volume_type.id", by="admin"),
    "private type": ResourceRecipe(f"{_OWN}/types", _PRIVATE, "volume_type.id", by="admin"),
    "lone type": ResourceRecipe(f"{_OWN}/types", _PRIVATE, "volume_type.id", by="admin", once=True),
    "access": ResourceRecipe(f"{_OWN}/types/<private type>/action", {"addProjectAccess": {"project": "nobody"}},
                             "=<private type>", by="admin"),
    "encryption": ResourceRecipe(f"{_OWN}/types/<private type>/encryption", _ENCRYPTION, "=provider", by="admin"),
    "spec": ResourceRecipe(f"{_OWN}/types/<type>/extra_specs", {"extra_specs": {"multiattach": "multiattach"}},
                  "extra_specs.multiattach", by="admin"),
}  # fmt: skip
PATHS = {
    "/v3/": f"{_OWN}/",
    "GET /v3/": "/v3/",
    "/v3/volumes/{id}": f"{_OWN}/volumes/<volume>",
    "DELETE /v3/volumes/{id}": f"{_OWN}/volumes/<lone volume>",
    "DELETE /v3/volumes/{id} (force)": f"{_OWN}/volumes/<lone volume>?force=true",
    "/v3/volumes/{id}/metadata/{key}": f"{_OWN}/volumes/<volume>/metadata/<label>",
    "/v3/attachments/{id}": f"{_OWN}/attachments/<attachment>",
    "/v3/snapshots/{id}": f"{_OWN}/snapshots/<snapshot>",
    "/v3/snapshots/{id}/metadata/{key}": f"{_OWN}/snapshots/<snapshot>/metadata/<snapshot label>",
    "/v3/types/{id}": f"{_OWN}/types/<type>",
    "/v3/types/{id}/extra_specs/{key}": f"{_OWN}/types/<type>/extra_specs/<spec>",
    "/v3/types/{id}/os-volume-type-access": f"{_OWN}/types/<private type>/os-volume-type-access",
    "POST /v3/types/{id}/action addProjectAccess": f"{_OWN}/types/<lone type>/action",
    "POST /v3/types/{id}/action removeProjectAccess": f"{_OWN}/types/<access>/action",
    "POST /v3/types/{id}/encryption": f"{_OWN}/types/<lone type>/encryption",
    "/v3/types/{id}/encryption/{key}": f"{_OWN}/types/<private type>/encryption/<encryption>",
    f"{_ACTION}os-show_image_metadata": f"{_OWN}/volumes/<image volume>/action",
    "/v3/os-quota-sets/{project}": f"{_OWN}/os-quota-sets/<project>",
    "PUT /v3/os-quota-sets/{project}": f"{_OWN}/os-quota-sets/nobody",
    "DELETE /v3/os-quota-sets/{project}": f"{_OWN}/os-quota-sets/nobody",
    "/v3/os-quota-class-sets/{name}": f"{_OWN}/os-quota-class-sets/unused",
} | {
    f"{_ACTION}{name}": f"{_OWN}/volumes/<{kind} volume>/action"
    for kind, names in {
        "lone": (
            "os-extend",
            "os-reimage",
            "os-retype",
            "os-volume_upload_image",
            "os-reserve",
            "os-attach",
            "os-force_delete",
            "os-migrate_volume",
        ),
        "attaching": ("os-detach", "os-force_detach", "os-unreserve"),
    }.items()
    for name in names
}
BODIES = {
    "POST /v3/volumes": _VOLUME,
    "PUT /v3/volumes/{id}": {"volume": {"name": "<new>"}},
    "POST /v3/volumes/{id}/metadata": _LABEL,
    "PUT /v3/volumes/{id}/metadata": _LABEL,
    "PUT /v3/volumes/{id}/metadata/{key}": {"meta": {"colour": "colour"}},
    f"{_ACTION}os-set_bootable": {"bootable": True},
    f"{_ACTION}os-update_readonly_flag": {"readonly": False},
    f"{_ACTION}os-extend": {"new_size": 2},
    f"{_ACTION}os-volume_upload_image": {"image_name": "<new>"},
    f"{_ACTION}os-reimage": {"image_id": "<image>"},
    f"{_ACTION}os-migrate_volume": {"host": "kilonova@simulated#second"},
    f"{_ACTION}os-migrate_volume_completion": {"new_volume": "<volume>"},
    f"{_ACTION}os-retype": {"new_type": "multiattach"},
    f"{_ACTION}os-initialize_connection": {"connector": {}},
    f"{_ACTION}os-terminate_connection": {"connector": {}},
    "POST /v3/types/{id}/action addProjectAccess": {"project": "nobody"},
    "POST /v3/types/{id}/action removeProjectAccess": {"project": "nobody"},
    "POST /v3/types/{id}/encryption": _ENCRYPTION,
    "PUT /v3/types/{id}/encryption/{key}": _ENCRYPTION,
    f"{_ACTION}os-attach": {"mountpoint": "/dev/vdb", "host_name": "client"},
    f"{_ACTION}os-force_detach": {},
    f"{_ACTION}os-reset_status": {"status": "available"},
    f"{_ACTION}os-set_image_metadata": {"metadata": {"colour": "red"}},
    f"{_ACTION}os-unset_image_metadata": {"key": "<image label>"},
    "POST /v3/attachments": _ATTACHMENT,
    "PUT /v3/attachments/{id}": {"attachment": {"connector": {"host": "sim-0001"}}},
    "POST /v3/snapshots": {"snapshot": {"volume_id": "<volume>"}},
    "PUT /v3/snapshots/{id}": {"snapshot": {"name": "<new>"}},
    "POST /v3/snapshots/{id}/action os-reset_status": {"status": "available"},
    "POST /v3/snapshots/{id}/action os-update_snapshot_status": {"status": "available"},
    "POST /v3/snapshots/{id}/metadata": _LABEL,
    "PUT /v3/snapshots/{id}/metadata": _LABEL,
    "PUT /v3/snapshots/{id}/metadata/{key}": {"meta": {"colour": "colour"}},
    "POST /v3/types": {"volume_type": {"name": "<new>"}},
    "PUT /v3/types/{id}": {"volume_type": {"name": "<new>"}},
    "POST /v3/types/{id}/extra_specs": {"extra_specs": {"multiattach": "multiattach"}},
    "PUT /v3/types/{id}/extra_specs/{key}": {"multiattach": "multiattach"},
    "PUT /v3/os-quota-sets/{project}": {"quota_set": {"volumes": -1}},
    "PUT /v3/os-quota-class-sets/{name}": {"quota_class_set": {"volumes": -1}},
}  # fmt: skip

REFUSALS = {
    f"{_ACTION}os-begin_detaching": 400,  # no server has the volume
    f"{_ACTION}os-migrate_volume_completion": 400,  # the volume is not being migrated
    "POST /v3/snapshots/{id}/action os-update_snapshot_status": 400,  # the snapshot is complete
}

EXAMPLES = Examples(
    "/volume",
    THINGS,
    PATHS,
    BODIES,
    REFUSALS,
    versions=VERSIONS,
    ends={
        "POST /v3/snapshots/{id}/action os-force_delete": "snapshot",
        "POST /v3/types/{id}/action removeProjectAccess": "access",
    },
)
