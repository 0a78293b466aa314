"""Removes from results what differs between two runs in one cloud, or between two hypervisors."""

import json
import re
from urllib.parse import parse_qsl, urlencode

from tests.differential.notification_diff import reduce_notifications

CLIENT_PHRASES = (
    "Invalid input for field/attribute", "Invalid input for query parameters", "Policy doesn't allow", "Quota exceeded",
    "No valid host", "is locked", "while it is in vm_state", "while it is in task_state", "already exists",
    "already in use",
)  # fmt: skip
"""What clients and tempest look for in error messages. The rest of a message is not compared."""
_TRANSPORT_HEADERS = frozenset(("connection", "content-length", "date", "keep-alive", "server", "transfer-encoding"))
_BY_TYPE = frozenset((
    # generated
    "hostId", "private_key", "random_seed", "traceback", "details",
    "module_name", "function_name", "exception", "exception_message",
    # measured
    "report_count",
    "hours", "uptime", "total_hours", "total_local_gb_usage", "total_memory_mb_usage", "total_vcpus_usage",
    # of the hypervisor
    "cpu_info", "hypervisor_type", "hypervisor_version", "host_ip", "dest_host", "output", "disk_available_least",
))  # fmt: skip
"""Members of which only the type is compared."""
_UNORDERED = frozenset((
    "aggregates", "availabilityZoneInfo", "extensions", "flavor_access", "hosts", "hosts_not_run", "hypervisors",
    "interfaceAttachments",
    "images", "members", "networks", "projects", "rules", "security_groups", "services", "tags",
))  # fmt: skip
"""Lists whose order Nova leaves to a database or another service."""
_NUMBERED = frozenset(("id", "compute_id", "dest_compute_id", "instance_type_id"))
_PATTERNS = tuple((re.compile(pattern), replacement) for pattern, replacement in (
    (r"https?://(controller:9292|127\.0\.0\.1:8774/image)/*", "<glance>/"),
    (r"https?://(controller:5000|127\.0\.0\.1:8774/identity)(/v3)?", "<keystone>"),
    (r"https?://(controller|127\.0\.0\.1):8774(/compute)?", "<compute>"),
    (r"(?<![0-9a-f])[0-9a-f]{8}(-[0-9a-f]{4}){3}-(?!0{12})[0-9a-f]{12}", "<uuid>"),
    (r"\b20(2[6-9]|[3-9]\d)(-\d\d){2}[T ](\d\d(:|%3A)){2}\d\d(\.\d{6})?", lambda match: re.sub(r"\d", "0", match[0])),
    (r"^([0-9a-f]{2}:){5}[0-9a-f]{2}$", "<mac>"),
    (r"\b10\.0\.(?!200\.200|0\.[01]\b)\d+\.\d+", "<fixed ip>"),
    (r"\b172\.24\.4\.\d+", "<floating ip address>"),
    (r"\br-[0-9a-z]{8}\b", "<reservation>"),
    (r"\bi-[0-9a-f]{8}\b", "<ec2 id>"),
    (r"^instance-[0-9a-f]{8}$", "<instance name>"),
    (r"\btap[0-9a-f]{8}-[0-9a-f]{2}\b", "<tap>"),
    (r"^(/dev/)?[sv]d(?=[a-z]$)", r"\1<bus>d"),  # Nova's fake driver has no virtio
    (r"^[0-9a-f]{32}$", "<hex>"),
))  # fmt: skip
_LONG_ID = re.compile("[0-9a-z-]{12,}")
_GENERATED_PASSWORD = re.compile("[0-9A-Za-z]{12}")


class _Normalizer:
    def __init__(self, names):
        ids = {value: name for name, value in reversed(names.items()) if _LONG_ID.fullmatch(str(value))}
        ids = {value.upper(): name.upper() for value, name in ids.items()} | ids
        self._names = ids
        self._ids = re.compile("|".join(map(re.escape, sorted(ids, key=len, reverse=True))))

    def text(self, text):
        text = self._ids.sub(lambda match: f"<{self._names[match[0]]}>", text)
        for pattern, replacement in _PATTERNS:
            text = pattern.sub(replacement, text)
        return text

    def value(self, value, key=""):
        if key in _BY_TYPE and value not in (None, ""):
            return f"<{type(value).__name__}>"
        if isinstance(value, dict):
            if "alias" in value:  # an extension
                value = value | {"description": "<text>"}
            if str(value.get("public_key")).startswith("ssh-rsa"):  # generated: the cases import another type
                value = value | {"public_key": "<generated>", "fingerprint": "<generated>"}
            return {self.text(name): self.value(member, name) for name, member in value.items()}
        if isinstance(value, list):
            items = [self.value(item) for item in value]
            if key == "tenant_usages":  # Nova keeps billing earlier projects for servers that it has deleted locally
                return [item for item in items if item["tenant_id"] != "<hex>"]
            return sort(items) if key in _UNORDERED else items
        if isinstance(value, str):
            return self._string(value, key)
        return "<number>" if key in _NUMBERED and isinstance(value, int) else value

    def _string(self, text, key):
        if key in ("message", "detail"):
            return _reduce_message(text)
        if key == "block_device_mapping":  # an image's property, in which defaults may be absent
            return self.value(
                [
                    {
                        name: item
                        for name, item in entry.items()
                        if item is not None and (name, item) != ("no_device", False)
                    }
                    for entry in json.loads(text)
                ],
            )
        if key == "adminPass" and _GENERATED_PASSWORD.fullmatch(text):
            return "<password>"
        if key == "href" and "?" in text:
            url, _, query = text.partition("?")
            text = f"{url}?{urlencode(sorted(parse_qsl(query, keep_blank_values=True), key=lambda pair: pair[0]))}"
            if "/os-hypervisors" in url:  # whose order is that of their first start
                return self.text(text).replace("<hypervisor>", "<uuid>")
        return self.text(text)

    def result(self, result):
        if "notifications" in result:
            return {"status": result["status"]} | self.value(reduce_notifications(result["notifications"]))
        headers = {
            name: self.text(value) for name, value in result["headers"].items() if name not in _TRANSPORT_HEADERS
        }
        if "vary" in headers:
            headers["vary"] = sorted(word.strip() for word in headers["vary"].split(","))
        body = result["body"]
        if isinstance(body, str) and body.startswith("{"):  # the metadata API sends some documents as text
            body = json.loads(body)
        body = _reduce_message(body) if isinstance(body, str) and result["status"] >= 400 else self.value(body)
        normal = {"status": result["status"], "headers": headers, "body": body}
        if "state" in result:
            state = self.value(result["state"])
            normal["state"] = {name: part if name in ("action", "then") else sort(part) for name, part in state.items()}
        return normal


def _reduce_message(text):
    return text and " … ".join(("<message>", *(phrase for phrase in CLIENT_PHRASES if phrase in text)))


def sort(items):
    """Sort JSON values, by the members that identify them first."""

    def get_key(item):
        names = (
            ("zoneName", "hypervisor_hostname", "binary", "host", "host_name", "alias", "name", "id")
            if isinstance(item, dict)
            else ()
        )
        return [str(item.get(name)) for name in names], json.dumps(item, sort_keys=True)

    return sorted(items, key=get_key)


def normalize(outcome):
    """Return the results of `Session.run` in the form that is recorded and compared."""
    normalizer = _Normalizer(outcome["names"])
    return [normalizer.result(result) for result in outcome["results"]]
