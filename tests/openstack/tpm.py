"""Commands for the TPM of a guest."""

MARK = b"only in this TPM"
# TPM2_NV_DefineSpace of the index 1500001 with MARK as its password, and TPM2_NV_ReadPublic.
DEFINE = f"8002 0000003d 0000012a 40000001 00000009 40000009 0000 00 0000 0010{MARK.hex()}"
DEFINE += "000e 01500001 000b 00040004 0000 0008"
READ = "8001 0000000e 00000169 01500001"


def succeeds(server, command):
    """Send a command to the TPM from inside the guest."""
    escaped = "".join(f"\\{byte:03o}" for byte in bytes.fromhex(command))
    script = f"printf '{escaped}' >/tmp/c; exec 3<>/dev/tpm0; dd if=/tmp/c >&3; dd bs=512 count=1 <&3 | od -An -tx1"
    return server.run(script).split()[6:10] == ["00"] * 4
