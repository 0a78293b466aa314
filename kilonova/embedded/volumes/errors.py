"""Errors of the volume service."""

from __future__ import annotations

from kilonova.core.errors import Conflict, Forbidden, Invalid, KilonovaError, NotFound, Unsupported


class VolumeNotFound(NotFound):
    code, message = "volume_not_found", "Volume {id} could not be found."


class SnapshotNotFound(NotFound):
    code, message = "snapshot_not_found", "Snapshot {id} could not be found."


class AttachmentNotFound(NotFound):
    code, message = "attachment_not_found", "Volume attachment could not be found with filter: attachment_id = {id}."


class TypeNotFound(NotFound):
    code, message = "volume_type_not_found", "Volume type {id} could not be found."


class KeyNotFound(NotFound):
    code, message = "key_not_found", "There is no key {id} on {what}."


class ImageMetadataNotFound(NotFound):
    code, message = "image_metadata_not_found", "Volume {id} has no image metadata."


class AbsentResource(NotFound):
    code, message = "absent_resource", "{kind} {id} could not be found: the embedded volume service has none."


class AmbiguousImage(Conflict):
    code, message = "ambiguous_image", "Several images have the name {name}: give the id of one."


class AttachmentUnnamed(Conflict):
    code = "attachment_unnamed"
    message = "The request does not name one attachment of volume {id}, so it could detach the volume from a server."


class MetadataChanged(KilonovaError):
    status, code, message = 412, "metadata_changed", "The metadata no longer have the entity tag in If-Match."


class TypeExists(Conflict):
    code, message = "volume_type_exists", "Volume type {name} already exists."


class NoAccessList(NotFound):
    code, message = "no_access_list", "Access list not available for public volume types."


class AccessNotFound(NotFound):
    code, message = "type_access_not_found", "Project {project_id} has no access to volume type {volume_type_id}."


class AccessExists(Conflict):
    code, message = "type_access_exists", "Project {project_id} already has access to volume type {volume_type_id}."


class EncryptionNotFound(NotFound):
    code, message = "type_encryption_not_found", "Volume type encryption for type {id} does not exist."


class InUseByCompute(Conflict):
    code, message = "in_use_by_compute", "Attachment {id} belongs to a server: detach the volume from the server."


class AttachmentConflict(Conflict):
    code, message = "attachment_conflict", "Attachment {id} cannot be connected: {why}."


class SeveralAttachments(Conflict):
    code, message = "several_attachments", "Volume {id} has several attachments, so it cannot get another image."


class TooManyEntries(Invalid):
    code, message = "too_many_entries", "{what} may have {limit} entries at most."


class TooManyAttachments(Invalid):
    code, message = "too_many_attachments", "Volume {id} has {limit} attachments, which is all that it may have."


class InvalidInput(Invalid):
    code = "invalid_input"


class InvalidStatus(Invalid):
    code, message = "invalid_status", "Invalid volume: {what} {id} must be {wanted}, but it is {now}."


class NotServed(Unsupported):
    code, message = "not_served", "The embedded volume service does not have {path}: {why}."


class NotAllowed(Forbidden):
    code, message = "not_allowed", "Policy doesn't allow {action} to be performed."


class OverLimit(KilonovaError):
    status, code = 413, "over_limit"
    message = (
        "VolumeLimitExceeded: Maximum of {limit} exceeded for quota '{name}': {used} used, {asked} asked. "
        "An administrator raises it with: openstack quota set {option} <number> {project}"
    )
