# Programs for `make examples` and `make installs` that are no Python packages. micromamba installs them in .venv-tools.
channels: [conda-forge]
dependencies:
  - actionlint =1.7
  - go-nocgo =1.26
  - opentofu =1.11
  - terraform-provider-openstack =1.31
