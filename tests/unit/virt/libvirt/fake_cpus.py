"""A libvirt that knows four small CPU models."""

from types import SimpleNamespace
from xml.etree import ElementTree as ET

MODELS = {"qemu64": {"sse2", "svm"}, "Old": {"sse2"}, "Watchful": {"sse2", "monitor"}, "New": {"sse2", "avx2"}}
FLAGS = {"aes", "invtsc", "topoext"}.union(*MODELS.values())


class LibvirtError(Exception):
    """Its arguments are the text and, optionally, the code."""

    def get_error_code(self):
        return self.args[1] if self.args[1:] else 0

    def get_error_domain(self):
        return 0


def features(flags):
    return "".join(f"<feature policy='require' name='{flag}'/>" for flag in flags)


def expand(xml):
    cpu = ET.fromstring(xml)
    policies = dict.fromkeys(MODELS[cpu.findtext("model")])
    policies |= {feature.get("name"): feature.get("policy") for feature in cpu.iterfind("feature")}
    if unknown := set(policies) - FLAGS:
        raise LibvirtError(f"unknown features {unknown}")
    return {flag for flag, policy in policies.items() if policy != "disable"}


def create_libvirt(*offered):
    """A connection whose KVM offers the model Old and these flags. The physical CPU also has monitor and topoext."""

    def compare(_emulator, _arch, _machine, _kind, cpu, _flags):
        if missing := expand(cpu) - {"sse2", *offered}:
            raise LibvirtError(f"the host CPU lacks {missing}")

    return SimpleNamespace(
        getCapabilities=lambda: (
            f"<capabilities><host><cpu><model>Watchful</model>{features(['topoext', *offered])}</cpu></host>"
            "<guest><arch name='x86_64'><domain type='kvm'/><domain type='qemu'/></arch></guest></capabilities>"
        ),
        getDomainCapabilities=lambda *_: (
            f"<domainCapabilities><cpu><mode name='host-model'><model>Old</model>{features(offered)}</mode>"
            "<mode name='custom'><model usable='yes'>qemu64</model><model usable='no'>New</model></mode>"
            "</cpu></domainCapabilities>"
        ),
        getCPUModelNames=lambda _arch: list(MODELS),
        baselineCPU=lambda cpus, _flags: f"<cpu>{features(expand(cpus[0]))}</cpu>",
        compareHypervisorCPU=compare,
        getInfo=lambda: ("x86_64", 1024, 2),
        getVersion=lambda: 9_000_000,
    )
