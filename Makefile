# Everything starts from nothing: each target first makes the virtual environment it needs, from a lock file.
# make up ARGS="--hosts 10 --port 8774"     make test ARGS="tests/unit/core -k states"     make find q=allocation

VENV := .venv
CLIENT := .venv-client
PEERS := .venv-peers
SUITES := .venv-suites
INTEROP := .venv-interop
EXAMPLES := .venv-examples
TOOLS := .venv-tools
BENCH_NOVA := .venv-bench-nova
ARGS ?=
SEEDS ?= 1000
# How many of the slowest tests pytest lists. 0 lists all.
DURATIONS ?= 5
# Targets with database servers always use two workers: a third needs more connections than PostgreSQL allows by default.
WORKERS ?= auto
HASH_SEED := 0
PYTEST = env PYTHONHASHSEED=$(HASH_SEED) $(VENV)/bin/python -m pytest -rfEs --durations=$(DURATIONS)
OWN_TARGETS := --ignore=tests/suites --ignore=tests/browser --ignore=tests/guests --ignore=tests/openstack --ignore=tests/takeover --ignore=tests/kvm
CLOUD := tests/openstack/cloud
MATRIX := tests/workflows/test_every_workflow.py
OPENSTACK_PARTS := openstack-contract openstack-resources openstack-guest openstack-servers openstack-kills openstack-tempest openstack-shares openstack-accelerators \
	openstack-keys openstack-ceph openstack-fencing openstack-cloud-init openstack-kolla
TAKEOVER_PARTS := takeover-hosts takeover-fake takeover-releases
# The contract tests of what only users ask of the services
RESOURCE_TESTS := $(addprefix tests/contract/clients/test_,identity_resources.py image_actions.py network_api.py volume_types.py)
# The tests that need Manila, Cyborg or Barbican
SHARE_TESTS := tests/contract/clients/test_shares.py tests/openstack/test_shares.py
ACCELERATOR_TESTS := tests/contract/clients/test_accelerators.py tests/openstack/test_accelerators.py
CEPH_TESTS := tests/openstack/test_ceph_disks.py tests/openstack/test_host_upgrade.py
KEY_TESTS := $(addprefix tests/openstack/test_,encrypted_volumes.py encrypted_tpms.py signed_images.py)
NO_OPTIONAL_SERVICES := $(addprefix --ignore=,$(SHARE_TESTS) $(ACCELERATOR_TESTS) $(KEY_TESTS) $(CEPH_TESTS) tests/openstack/test_kolla.py tests/openstack/test_cloud_init.py \
	tests/openstack/test_high_availability.py)
# Each of these keeps about one core busy. The longest is first.
ONE_CORE_PARTS := guests chaos-fixed browser first-minute
FULL_PARTS := lint test servers $(ONE_CORE_PARTS) slow mysqlclient browser-full proofs random-seeds coverage simulate host-failures chaos chaos-services attacks growth \
	guests-long guests-system guests-system-long suites tempest-short tempest tempest-guests interop examples installs container schemas openapi \
	$(TAKEOVER_PARTS) $(OPENSTACK_PARTS) test-kvm
UV_COMPILE = uv pip compile -q --universal --python-version 3.11 --generate-hashes $(if $(UPGRADE),--upgrade)
# oslo.service imports yappi only together with eventlet, and yappi has no wheel for Python 3.15.
TEST_PACKAGES := --group build --group test --extra postgresql --extra mysql --extra pytest --extra rabbitmq --extra tracing --no-emit-package yappi
export UV_CUSTOM_COMPILE_COMMAND := make lock
# Many container images set this. Tests start hundreds of processes, and each would compile all modules again.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help up venv client peers test-integration test-openstack test-takeover test-differential nova-domains test-full list-parts one-core-parts $(FULL_PARTS) bench bench-scale bench-takeover screenshots find tables docs dist release lock clean

help:  ## Say what each target does
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-18s %s\n", $$1, $$2}' Makefile

up: $(VENV)/.runtime  ## Start a whole cloud in this terminal (Ctrl-C stops it; options go in ARGS)
	@exec $(VENV)/bin/kilonova up $(ARGS)

venv: $(VENV)/.dev  ## Make .venv with everything for running, testing and checking

client: $(CLIENT)/.done  ## Make .venv-client with the openstack command
	@echo "The openstack command is there: . $(CLIENT)/bin/activate"

peers: $(PEERS)/.done  ## Make .venv-peers with the Keystone and the Placement of OpenStack, which some tests run against

test: $(VENV)/.test  ## Run the first tier of tests, which needs no server and no root (choose some with ARGS)
	$(PYTEST) -n $(WORKERS) --tier fast $(OWN_TARGETS) $(ARGS)

test-integration: $(VENV)/.dev  ## Run the second tier; as root: .ci/with-services make test-integration
	@$(VENV)/bin/python -m tools.run_parts $(or $(PARTS),servers one-core-parts)

test-openstack: $(VENV)/.dev  ## Test beside real OpenStack services; as root on Debian 12 (some with PARTS=openstack-guest)
	@$(CLOUD) share $(VENV)/bin/python -m tools.run_parts $(or $(PARTS),$(OPENSTACK_PARTS))

test-takeover: $(VENV)/.dev  ## Take clouds over from a real Nova, and give them back; as root on Debian 12 (some with PARTS=takeover-hosts)
	@.ci/with-services $(VENV)/bin/python -m tools.run_parts $(or $(PARTS),$(TAKEOVER_PARTS))

test-kvm: $(VENV)/.volumes $(CLIENT)/.done  ## Test on two emulated hosts with KVM, AppArmor and iSCSI; as root on Debian 12 (some with ARGS=tests/kvm/host1)
	env -u KILONOVA_TEST_OPENSTACK_SHARED KILONOVA_TEST_VARIANT=kvm KILONOVA_TEST_OPENSTACK=$${KILONOVA_TEST_OPENSTACK:-/tmp/kilonova-openstack}-kvm \
		KILONOVA_TEST_PATIENCE=$${KILONOVA_TEST_PATIENCE:-900} $(CLOUD) run +barbican \
		$(if $(ARGS),$(PYTEST) $(ARGS),sh -c '$(PYTEST) -v -n 2 tests/kvm/host?; first=$$?; $(PYTEST) -v tests/kvm/two_hosts && exit $$first')

test-differential: $(VENV)/.dev  ## Record a real Nova and compare Kilonova with it; as root on Debian 12 (some with ARGS=flavors)
	KILONOVA_TEST_COMPUTE=nova $(CLOUD) run $(VENV)/bin/python -m tests.differential.record $(ARGS)
	$(PYTEST) tests/differential -k "not postgresql and not mariadb"

nova-domains: $(VENV)/.dev  ## Record the domain XML that Nova generates, for tests/guests/test_nova_domains.py; as root on Debian 12
	KILONOVA_TEST_COMPUTE=nova $(CLOUD) install
	.venv-nova/bin/python -W ignore tests/guests/nova_domains/record.py

test-full: $(VENV)/.dev  ## Run everything, but for parts that have passed for the same files (some with PARTS="proofs tempest")
	@$(CLOUD) share $(VENV)/bin/python -m tools.run_parts --resume build/test-full $(or $(PARTS),$(FULL_PARTS))

list-parts:  ## Print the parts of test-full, each of which is a target
	@echo $(FULL_PARTS)

# The parts of test-integration

servers: $(VENV)/.mysqlclient $(VENV)/.volumes $(PEERS)/.done  ## Run the tests on PostgreSQL, MariaDB and RabbitMQ, and slower ones that need no server
	$(PYTEST) -n 2 --tier integration $(OWN_TARGETS) $(ARGS)

one-core-parts:  ## Run guests, chaos-fixed, browser and first-minute, two at a time
	@$(MAKE) --no-print-directory --jobs 2 --keep-going --output-sync=target $(ONE_CORE_PARTS)

first-minute: $(VENV)/.dev  ## Follow the README with the newest and with the oldest Python and dependencies, outside the checkout
	$(PYTEST) --tier integration tests/suites/installs/test_first_minute.py $(ARGS)

browser: $(VENV)/.dev $(PEERS)/.done  ## Test the web page in Chromium
	$(PYTEST) --tier integration tests/browser $(ARGS)

guests: $(VENV)/.dev  ## Test with QEMU guests, as an ordinary user
	tests/guests/run $(PYTEST) --tier integration -m "not root" tests/guests $(ARGS)

chaos-fixed: $(VENV)/.dev  ## Kill processes while users work, with fixed seeds
	$(VENV)/bin/python -m tests.chaos --kills 15 --seed 1
	$(VENV)/bin/python -m tests.chaos --kills 8 --seed 2 --services

# The parts of test-openstack. Each starts and stops the cloud, unless it runs already.

openstack-contract: $(VENV)/.volumes  ## Run the contract tests of Kilonova's clients against the real services
	$(CLOUD) run $(PYTEST) tests/contract/clients $(NO_OPTIONAL_SERVICES) $(addprefix --ignore=,$(RESOURCE_TESTS)) $(ARGS)

openstack-resources: $(VENV)/.volumes  ## Run the contract tests of what Terraform and Ansible ask against the real services
	$(CLOUD) run $(PYTEST) $(RESOURCE_TESTS) $(ARGS)

openstack-guest: $(VENV)/.volumes  ## Boot one guest with a new volume and user data, and delete it
	$(CLOUD) run $(PYTEST) tests/openstack/test_one_guest.py $(ARGS)

openstack-servers: $(VENV)/.volumes  ## Run each operation on servers with QEMU guests, and look for leftovers
	$(CLOUD) run $(PYTEST) --tier full tests/openstack --ignore=tests/openstack/test_kills.py $(NO_OPTIONAL_SERVICES) $(ARGS)

openstack-kills: $(VENV)/.volumes  ## Kill Kilonova's processes 20 times while users work, and look for leftovers
	$(CLOUD) run $(PYTEST) tests/openstack/test_kills.py $(ARGS)

openstack-tempest: $(VENV)/.volumes $(SUITES)/.done  ## Run tempest with logins (ARGS=--resume, or a part of a module's name)
	$(CLOUD) run $(VENV)/bin/python -m tests.openstack.tempest $(ARGS)

openstack-shares: $(VENV)/.volumes  ## Add Manila to the cloud, and test its client and servers with shares
	$(CLOUD) run +manila $(PYTEST) $(SHARE_TESTS) $(ARGS)

openstack-kolla: $(VENV)/.volumes  ## In a second cloud, test Neutron's Open vSwitch agent, agents without root, SASL and VeNCrypt
	env -u KILONOVA_TEST_OPENSTACK_SHARED KILONOVA_TEST_VARIANT=kolla KILONOVA_TEST_OPENSTACK=$${KILONOVA_TEST_OPENSTACK:-/tmp/kilonova-openstack}-kolla \
		$(CLOUD) run +barbican +rbd $(PYTEST) --tier full tests/openstack/test_kolla.py $(ARGS)

openstack-keys: $(VENV)/.volumes  ## Add Barbican and a store in Ceph to the cloud, and test encrypted volumes and TPMs, and signed images
	$(CLOUD) run +barbican +rbd $(PYTEST) --tier full $(KEY_TESTS) $(ARGS)

openstack-accelerators: $(VENV)/.volumes  ## Add Cyborg to the cloud, and test its client and servers with accelerators
	$(CLOUD) run +cyborg $(PYTEST) $(ACCELERATOR_TESTS) $(ARGS)

openstack-ceph: $(VENV)/.volumes  ## Give Glance a store in Ceph, and test local disks there and the upgrade of a host
	$(CLOUD) run +rbd $(PYTEST) --tier full $(CEPH_TESTS) $(ARGS)

openstack-fencing: $(VENV)/.volumes  ## Fence a host that is cut off, and recover its guests from Ceph
	$(CLOUD) run +rbd +fencing $(PYTEST) --tier full tests/openstack/test_high_availability.py $(ARGS)

openstack-cloud-init: $(VENV)/.volumes build/debian-image/disk  ## Boot Debian with cloud-init, from metadata and from a config drive
	$(CLOUD) run $(PYTEST) --tier full tests/openstack/test_cloud_init.py $(ARGS)

build/debian-image/disk: tests/openstack/setup/debian-image
	$< $(@D)

# The parts of test-takeover

takeover-hosts: $(VENV)/.volumes  ## Take over running QEMU guests from Nova 34 on two hosts, and give them back
	env -u KILONOVA_TEST_OPENSTACK_SHARED KILONOVA_TEST_VARIANT=takeover KILONOVA_TEST_OPENSTACK=$${KILONOVA_TEST_OPENSTACK:-/tmp/kilonova-openstack}-takeover \
		$(CLOUD) run +rbd $(PYTEST) -s -x tests/takeover/test_two_hosts.py $(ARGS)

takeover-fake: $(VENV)/.dev  ## Compare a copy and a twin with a Nova that has 200 servers in two cells
	env -u KILONOVA_TEST_OPENSTACK_SHARED KILONOVA_TEST_COMPUTE=nova KILONOVA_TEST_OPENSTACK=$${KILONOVA_TEST_OPENSTACK:-/tmp/nova-openstack}-cells \
		$(CLOUD) run +cell2 $(PYTEST) tests/takeover/test_fake_driver.py tests/takeover/test_twin.py $(ARGS)

takeover-releases: $(VENV)/.dev  ## Export to and import from the tables of Nova 29 to 34, on MariaDB
	tests/takeover/install-releases
	$(PYTEST) -n 2 tests/takeover/test_releases.py $(ARGS)

# The other parts of test-full

slow: $(VENV)/.mysqlclient $(PEERS)/.done  ## Run the tests of the last tier that have no target of their own
	$(PYTEST) -n 2 --tier full $(OWN_TARGETS) --ignore=$(MATRIX) --ignore=tests/attacks --ignore=tests/faults $(ARGS)

mysqlclient: $(VENV)/.mysqlclient $(PEERS)/.done  ## Run the second tier's tests on MariaDB again, with the C driver
	KILONOVA_TEST_MARIADB=mysql+mysqldb://$${KILONOVA_TEST_MARIADB#*://} $(PYTEST) -n 2 --tier integration -k mariadb $(OWN_TARGETS) $(ARGS)

browser-full: $(VENV)/.dev $(PEERS)/.done  ## Test the longer flows of the web UI in Chromium
	$(PYTEST) --tier full tests/browser $(ARGS)

proofs: $(VENV)/.dev  ## Make every fault at every place of every workflow (one with ARGS="-k resize")
	$(PYTEST) -n $(WORKERS) --tier full $(MATRIX) $(ARGS)

random-seeds: HASH_SEED := random
random-seeds: $(VENV)/.dev  ## Run the first tier, and all tests that generate their examples, with random seeds
	KILONOVA_TEST_RANDOM=1 $(PYTEST) -n $(WORKERS) --tier fast $(OWN_TARGETS) $(ARGS)
	KILONOVA_TEST_RANDOM=1 $(PYTEST) -n 2 --tier integration --tier full -m hypothesis $(OWN_TARGETS) $(ARGS)

coverage: $(VENV)/.dev  ## Report the branch coverage of the first tier, also in build/coverage/
	$(PYTEST) -n $(WORKERS) --tier fast $(OWN_TARGETS) --cov=kilonova --cov-branch --cov-report=term:skip-covered --cov-report=html:build/coverage $(ARGS)

simulate: $(VENV)/.dev  ## Simulate clouds in which a seed decides the order of events (SEEDS=10000, ARGS="--first 20000")
	$(VENV)/bin/python -m tests.sim --first 100 --seeds $(SEEDS) $(ARGS)

host-failures: $(VENV)/.dev  ## Simulate the failure and recovery of hosts with 1,000 seeds (others with ARGS="--first 5000 --seeds 20")
	$(VENV)/bin/python -m tests.sim --host-failures --seeds 1000 $(ARGS)

chaos: $(VENV)/.dev  ## Kill the one process of a cloud 500 times, with a random seed (ARGS="--kills 20 --seed 7")
	$(VENV)/bin/python -m tests.chaos $(ARGS)

chaos-services: $(VENV)/.dev  ## Kill separate processes 100 times, with a random seed
	$(VENV)/bin/python -m tests.chaos --kills 100 --services $(ARGS)

attacks: $(VENV)/.mysqlclient  ## Attack and break a cloud for minutes
	KILONOVA_TEST_ATTACK_SECONDS=30 KILONOVA_TEST_FAULT_SECONDS=60 $(PYTEST) tests/attacks tests/faults $(ARGS)

growth: $(VENV)/.dev  ## Compare what each request costs in a small and a larger cloud (ARGS="--sizes 1000 100000")
	$(VENV)/bin/python -m benchmarks.growth $(or $(ARGS),--sizes 100 3000 --hosts 20 --rounds 1 --ceiling 3)

guests-long: $(VENV)/.dev $(CLIENT)/.done $(SUITES)/.done  ## Run the tests with QEMU guests that take too long for every change
	tests/guests/run $(PYTEST) --tier full -m "not root" tests/guests $(ARGS)

guests-system: $(VENV)/.volumes  ## Test the libvirt driver as on an operator's hosts (needs root)
	$(PYTEST) --tier integration -m root tests/guests $(ARGS)

guests-system-long: $(VENV)/.volumes  ## Run the longer tests that need root
	$(PYTEST) --tier full -m root tests/guests $(ARGS)

suites: $(VENV)/.dev $(PEERS)/.done $(SUITES)/.done  ## Run OpenStack's tests of Placement, tests with the openstack command and a browser, and schemathesis
	$(PYTEST) -n 2 tests/suites --ignore=tests/suites/interop --ignore=tests/suites/installs --ignore=tests/suites/test_examples.py $(ARGS)

tempest-short: $(VENV)/.dev $(SUITES)/.done  ## Run some of OpenStack's tests of each part of the Compute API
	$(VENV)/bin/python -m tests.suites.tempest --short

tempest: $(VENV)/.dev $(SUITES)/.done  ## Run OpenStack's tests of the Compute API (some with a part of their names in ARGS)
	$(VENV)/bin/python -m tests.suites.tempest $(ARGS)

tempest-guests: $(VENV)/.dev $(SUITES)/.done  ## Run tempest with logins to QEMU guests (ARGS=--resume, or a part of a module's name)
	tests/guests/run $(VENV)/bin/python -m tests.guests.tempest $(ARGS)

interop: $(VENV)/.dev $(CLIENT)/.done $(INTEROP)/.done  ## Use a cloud with some hundred openstack commands, Ansible, novaclient, libcloud and Octavia's types
	$(PYTEST) tests/suites/interop $(ARGS)

examples: $(VENV)/.dev $(CLIENT)/.done $(EXAMPLES)/.done $(TOOLS)/.done  ## Run examples/ with OpenTofu, Ansible, gophercloud and openstacksdk
	$(PYTEST) tests/suites/test_examples.py $(ARGS)

installs: $(VENV)/.dev $(EXAMPLES)/.done $(TOOLS)/.done  ## Install with pip, pipx and uvx, and with the extras, and run the GitHub action
	$(PYTEST) --tier full tests/suites/installs --ignore=tests/suites/installs/test_container.py $(ARGS)

container: $(VENV)/.dev $(CLIENT)/.done  ## Build the Containerfile on Debian's packages and use it (needs root, podman, runc, slirp4netns, mmdebstrap)
	$(PYTEST) -rP tests/suites/installs/test_container.py $(ARGS)

schemas: export KILONOVA_TEST_EXCHANGES := $(CURDIR)/build/exchanges
schemas: $(VENV)/.dev $(SUITES)/.done $(INTEROP)/.done  ## Check the requests and responses of tests, clients and tempest against Nova's own schemas
	rm -rf build/exchanges
	$(PYTEST) -n 2 tests/http/compute tests/http/bad_input tests/contract/roles tests/scenario tests/suites/test_schemathesis.py
	$(MAKE) interop tempest
	$(INTEROP)/bin/python -W ignore tests/suites/interop/nova_schemas.py build/exchanges

openapi: $(VENV)/.dev $(SUITES)/.done  ## Send requests generated from the OpenAPI document for ten minutes
	KILONOVA_TEST_OPENAPI_SECONDS=300 $(PYTEST) tests/suites/test_schemathesis.py $(ARGS)

# Benchmarks

bench:  ## Compare speed and memory with Nova's and with the goals; as root on an idle Debian 12 (some with ARGS="--parts itself")
	.ci/with-services --bench sh -c '$(MAKE) -s $(VENV)/.bench $(BENCH_NOVA)/.done && $(VENV)/bin/python -m benchmarks.goals $(ARGS)'

bench-scale:  ## Cut off one of three large cells (ARGS=cells), or restart the broker of 1,000 agents (ARGS=broker); as root on Debian 12
	.ci/with-services --bench sh -c '$(MAKE) -s $(VENV)/.bench && $(VENV)/bin/python -m benchmarks.scale $(ARGS)'

bench-takeover:  ## Import and export 10,000 and 100,000 servers of Nova (ARGS="--sizes 1000 5000"); as root on an idle Debian 12
	.ci/with-services --bench sh -c '$(MAKE) -s $(VENV)/.bench && $(VENV)/bin/python -m benchmarks.takeover $(ARGS)'

# Other targets

screenshots: $(VENV)/.dev  ## Write the pictures in docs/images anew from the tests of the web page
	KILONOVA_TEST_NO_SKIPS=1 KILONOVA_TEST_SCREENSHOTS=docs/images $(PYTEST) tests/browser $(ARGS)

lint: $(VENV)/.dev  ## Check style, types, imports, and the links of the manual
	$(VENV)/bin/ruff check .
	$(VENV)/bin/ruff format --check .
	$(VENV)/bin/mypy
	$(VENV)/bin/lint-imports --no-cache
	$(VENV)/bin/mkdocs build

find:  ## Find a word in code, tests and documents: make find q=word
	@test -n "$(q)" || { echo 'Say what to look for: make find q=word' >&2; exit 1; }
	@grep -rniI --color=auto --exclude='*.lock' --exclude-dir='.*' --exclude-dir=vendor -e '$(q)' . || { echo 'Nothing has "$(q)" in it.'; exit 1; }

docs: $(VENV)/.dev  ## Generate docs/reference, and build the manual as a site in build/site
	$(VENV)/bin/python -m tools.reference
	$(VENV)/bin/mkdocs build

tables: $(VENV)/.test  ## Generate the tables of errors and statement counts that tests compare with
	KILONOVA_TEST_WRITE_TABLES=1 $(VENV)/bin/pytest -k "not postgresql and not mariadb" tests/contract/test_errors.py \
		tests/workflows/test_statement_counts.py tests/scenario/test_read_statement_counts.py

dist: $(VENV)/.dev  ## Write wheel, source archive, bill of materials and checksums to dist/
	$(VENV)/bin/python -m tools.distribution

release: $(VENV)/.dev  ## Commit and tag a version, and write its files to dist/; publishes nothing: make release VERSION=1.2.0
	$(VENV)/bin/python -m tools.release $(VERSION)

lock:  ## Write the lock files from pyproject.toml (needs uv); UPGRADE=1 also takes newer versions of what is there
	$(UV_COMPILE) --group build pyproject.toml -o requirements/runtime.lock
	$(UV_COMPILE) $(TEST_PACKAGES) -c requirements/runtime.lock pyproject.toml -o requirements/test.lock
	$(UV_COMPILE) $(TEST_PACKAGES) --group dev -c requirements/test.lock pyproject.toml -o requirements/dev.lock
	$(UV_COMPILE) --extra libvirt -c requirements/runtime.lock pyproject.toml -o requirements/libvirt.lock
	$(UV_COMPILE) --extra volumes --extra ports --extra keys -c requirements/dev.lock pyproject.toml -o requirements/volumes.lock
	$(UV_COMPILE) --extra mysqlclient -c requirements/dev.lock pyproject.toml -o requirements/mysqlclient.lock
	$(UV_COMPILE) --group bench -c requirements/dev.lock -o requirements/bench.lock
	$(UV_COMPILE) --group bench-nova -o requirements/bench-nova.lock
	$(UV_COMPILE) --group client -o requirements/client.lock
	$(UV_COMPILE) --group peers -o requirements/peers.lock
	$(UV_COMPILE) --group openstack -o requirements/openstack.lock
	$(UV_COMPILE) --group manila-cyborg -o requirements/manila-cyborg.lock
	$(UV_COMPILE) --group nova -o requirements/nova.lock
	$(UV_COMPILE) --group suites -o requirements/suites.lock
	$(UV_COMPILE) --group interop -o requirements/interop.lock
	$(UV_COMPILE) --group examples -o requirements/examples.lock

clean:  ## Remove virtual environments and caches (never a cloud's state)
	rm -rf $(VENV) $(CLIENT) $(PEERS) $(SUITES) $(INTEROP) $(EXAMPLES) $(TOOLS) $(BENCH_NOVA) .venv-openstack .venv-manila-cyborg .venv-nova .venv-nova-releases .venv-pythons .pytest_cache .mypy_cache .ruff_cache .import_linter_cache build *.egg-info

# With PYTHON, the script always runs, and replaces an environment of another Python, together with its stamps.
.PHONY: always
$(VENV)/.python: $(if $(PYTHON),always)
	@sh tools/venv.sh $(VENV)
	@test -e $@ || touch $@

$(VENV)/.runtime: $(VENV)/.python requirements/runtime.lock pyproject.toml tools/venv.sh
	@sh tools/venv.sh $(VENV) requirements/runtime.lock editable
	@touch $@

$(VENV)/.test: $(VENV)/.runtime requirements/test.lock
	@sh tools/venv.sh $(VENV) requirements/test.lock
	@touch $@

$(VENV)/.dev: $(VENV)/.test requirements/dev.lock
	@sh tools/venv.sh $(VENV) requirements/dev.lock
	@touch $@

$(VENV)/.volumes: $(VENV)/.dev requirements/volumes.lock
	@sh tools/venv.sh $(VENV) requirements/volumes.lock
	@touch $@

$(VENV)/.mysqlclient: $(VENV)/.dev requirements/mysqlclient.lock
	@sh tools/venv.sh $(VENV) requirements/mysqlclient.lock
	@touch $@

$(VENV)/.bench: $(VENV)/.mysqlclient requirements/bench.lock
	@sh tools/venv.sh $(VENV) requirements/bench.lock
	@touch $@

$(BENCH_NOVA)/.done: requirements/bench-nova.lock tools/venv.sh
	@sh tools/venv.sh $(BENCH_NOVA) requirements/bench-nova.lock
	@touch $@

$(CLIENT)/.done: requirements/client.lock tools/venv.sh
	@sh tools/venv.sh $(CLIENT) requirements/client.lock
	@touch $@

$(PEERS)/.done: requirements/peers.lock tools/venv.sh
	@sh tools/venv.sh $(PEERS) requirements/peers.lock
	@touch $@

$(SUITES)/.done: requirements/suites.lock tools/venv.sh
	@sh tools/venv.sh $(SUITES) requirements/suites.lock
	@touch $@

$(INTEROP)/.done: requirements/interop.lock tools/venv.sh
	@sh tools/venv.sh $(INTEROP) requirements/interop.lock
	@touch $@

$(EXAMPLES)/.done: requirements/examples.lock tools/venv.sh
	@sh tools/venv.sh $(EXAMPLES) requirements/examples.lock
	@touch $@

$(TOOLS)/.done: tools/environment.yml
	@if command -v micromamba >/dev/null; then micromamba create -qy -p "$(CURDIR)/$(TOOLS)" -f $< && touch $@; \
	else echo "micromamba is not installed, so the tests look for the programs of $< in PATH."; fi
