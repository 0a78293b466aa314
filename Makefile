# Everything starts from nothing: each target first makes the virtual environment it needs, from a lock file.
# make up ARGS="--hosts 10 --port 8774"     make test ARGS="tests/unit/core -k states"     make find q=allocation

VENV := .venv
ARGS ?=
# How many of the slowest tests pytest lists. 0 lists all.
DURATIONS ?= 5
WORKERS ?= auto
HASH_SEED := $(if $(KILONOVA_TEST_RANDOM),random,0)
PYTEST = env PYTHONHASHSEED=$(HASH_SEED) $(VENV)/bin/python -m pytest -rfEs --durations=$(DURATIONS)
CLOUD := tests/openstack/cloud
RUN_PARTS := $(VENV)/bin/python -m tools.run_parts
ALL_PARTS := $(if $(wildcard tools/parts.toml),$(shell sed -n 's/^\[\(.*\)\]$$/\1/p' tools/parts.toml))
UV_COMPILE = uv pip compile -q --universal --python-version 3.11 --generate-hashes $(if $(UPGRADE),--upgrade)
# oslo.service imports yappi only together with eventlet, and yappi has no wheel for Python 3.15.
TEST_PACKAGES := --group build --group test --extra postgresql --extra mysql --extra pytest --extra rabbitmq --extra tracing --no-emit-package yappi
export UV_CUSTOM_COMPILE_COMMAND := make lock
# Many container images set this. Tests start hundreds of processes, and each would compile all modules again.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help up venv client peers test-integration test-openstack test-takeover test-differential record-services nova-domains test-full list-parts one-core-parts \
	$(ALL_PARTS) bench bench-scale bench-takeover screenshots find tables docs dist release lock clean

# Say what each target does
help:
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-18s %s\n", $$1, $$2}' Makefile

up: $(VENV)/.runtime  ## Start a whole cloud in this terminal (Ctrl-C stops it; options go in ARGS)
	@exec $(VENV)/bin/kilonova up $(ARGS)

venv: $(VENV)/.dev  ## Make .venv with everything for running, testing and checking

client: .venv-client/.done  ## Make .venv-client with the openstack command
	@echo "The openstack command is there: . .venv-client/bin/activate"

# Make .venv-peers with the Keystone and the Placement of OpenStack, which some tests run against
peers: .venv-peers/.done

test: $(VENV)/.test  ## Run the first tier of tests, which needs no server and no root (choose some with ARGS)
	$(PYTEST) -n $(WORKERS) --tier fast $(ARGS)

test-integration: $(VENV)/.dev  ## Run the second tier; as root: .ci/with-services make test-integration
	@$(CLOUD) share $(RUN_PARTS) $(or $(PARTS),integration)

test-full: $(VENV)/.dev  ## Run everything that has not passed for the same files (some with PARTS="proofs tempest")
	@$(CLOUD) share $(RUN_PARTS) --full $(or $(PARTS),full)

list-parts: $(VENV)/.python  ## List the parts and groups for PARTS; `make PART` also runs one
	@$(RUN_PARTS) --list $(ALL_PARTS)

$(filter-out test lint,$(ALL_PARTS)): $(VENV)/.dev
	@$(RUN_PARTS) $@

one-core-parts: $(VENV)/.dev
	@$(RUN_PARTS) guests chaos-fixed browser first-minute

test-openstack: $(VENV)/.dev
	@$(CLOUD) share $(RUN_PARTS) $(or $(PARTS),openstack)

test-takeover: $(VENV)/.dev
	@.ci/with-services $(RUN_PARTS) $(or $(PARTS),takeover)

# Record a real Nova and compare Kilonova with it; as root on Debian 12 (some with ARGS=flavors)
test-differential: $(VENV)/.dev
	KILONOVA_TEST_COMPUTE=nova $(CLOUD) run $(VENV)/bin/python -m tests.differential.record $(ARGS)
	$(PYTEST) tests/differential --ignore tests/differential/services -k "not postgresql and not mariadb"

# Record the real Keystone, Glance, Neutron and Cinder, and compare the embedded ones; as root on Debian 12 (some with ARGS=cinder)
record-services: $(VENV)/.dev
	$(CLOUD) run $(VENV)/bin/python -m tests.differential.services.record $(ARGS)
	$(PYTEST) tests/differential/services -k "not postgresql and not mariadb"

# Record the domain XML that Nova generates, for tests/guests/test_nova_domains.py; as root on Debian 12
nova-domains: $(VENV)/.dev
	KILONOVA_TEST_COMPUTE=nova $(CLOUD) install
	.venv-nova/bin/python -W ignore tests/guests/nova_domains/record.py

build/debian-image/disk: tests/openstack/setup/debian-image
	$< $(@D)

build/heat-image/disk: tests/openstack/setup/debian-image
	$< $(@D) python3-os-collect-config

# Benchmarks

bench:  ## Compare speed and memory with Nova's and with the goals; as root on an idle Debian 12 (some with ARGS="--parts itself")
	.ci/with-services --bench sh -c '$(MAKE) -s $(VENV)/.bench .venv-bench-nova/.done && $(VENV)/bin/python -m benchmarks.goals $(ARGS)'

# Cut off one of three large cells (ARGS=cells), or restart the broker of 1,000 agents (ARGS=broker); as root on Debian 12
bench-scale:
	.ci/with-services --bench sh -c '$(MAKE) -s $(VENV)/.bench && $(VENV)/bin/python -m benchmarks.scale $(ARGS)'

# Import and export 10,000 and 100,000 servers of Nova (ARGS="--sizes 1000 5000"); as root on an idle Debian 12
bench-takeover:
	.ci/with-services --bench sh -c '$(MAKE) -s $(VENV)/.bench && $(VENV)/bin/python -m benchmarks.takeover $(ARGS)'

# Other targets

# Write the pictures in docs/images anew from the tests of the web page
screenshots: $(VENV)/.dev
	KILONOVA_TEST_NO_SKIPS=1 KILONOVA_TEST_SCREENSHOTS=docs/images $(PYTEST) tests/browser $(ARGS)

lint: $(VENV)/.dev  ## Check style, types, imports, and the links of the manual
	$(VENV)/bin/ruff check .
	$(VENV)/bin/ruff format --check .
	$(VENV)/bin/mypy
	$(VENV)/bin/lint-imports --no-cache
	$(VENV)/bin/mkdocs build

find:  ## Find a word in code, tests and documents: make find q=word
	@test -n "$(q)" || { echo 'Say what to look for: make find q=word' >&2; exit 1; }
	@grep -rniI --color=auto --exclude='*.lock' --exclude-dir='.?*' --exclude-dir=build --exclude-dir=vendor -e '$(q)' . || { echo 'Nothing has "$(q)" in it.'; exit 1; }

docs: $(VENV)/.dev  ## Generate docs/reference, and build the manual as a site in build/site
	$(VENV)/bin/python -m tools.reference
	$(VENV)/bin/mkdocs build

tables: $(VENV)/.test  ## Generate the SQL of empty databases, and the tables of errors and statement counts that tests compare with
	KILONOVA_TEST_WRITE_TABLES=1 $(VENV)/bin/pytest tests/unit/sql/test_sqlite_scripts.py
	KILONOVA_TEST_WRITE_TABLES=1 $(VENV)/bin/pytest -k "not postgresql and not mariadb" tests/contract/test_errors.py \
		tests/workflows/test_statement_counts.py tests/scenario/test_read_statement_counts.py

dist: $(VENV)/.dev  ## Write wheel, source archive, Debian package and images to dist/ (only the first two with ARGS=wheel)
	$(VENV)/bin/python -m tools.distribution $(ARGS)

release: $(VENV)/.dev  ## Commit and tag a version, and write its wheel to dist/; publishes nothing: make release VERSION=1.2.0
	$(VENV)/bin/python -m tools.release $(VERSION)

lock:  ## Write the lock files from pyproject.toml (needs uv); UPGRADE=1 also takes newer versions of what is there
	$(UV_COMPILE) --group build pyproject.toml -o requirements/runtime.lock
	$(UV_COMPILE) $(TEST_PACKAGES) -c requirements/runtime.lock pyproject.toml -o requirements/test.lock
	$(UV_COMPILE) $(TEST_PACKAGES) --group dev -c requirements/test.lock pyproject.toml -o requirements/dev.lock
	$(UV_COMPILE) --extra libvirt -c requirements/runtime.lock pyproject.toml -o requirements/libvirt.lock
	$(UV_COMPILE) --extra volumes --extra ports --extra keys -c requirements/dev.lock pyproject.toml -o requirements/volumes.lock
	$(UV_COMPILE) --extra mysqlclient -c requirements/dev.lock pyproject.toml -o requirements/mysqlclient.lock
	$(UV_COMPILE) $(addprefix --extra ,keys libvirt mysql mysqlclient ports postgresql rabbitmq tracing volumes) --group build --no-emit-package yappi \
		-c requirements/volumes.lock -c requirements/libvirt.lock -c requirements/mysqlclient.lock pyproject.toml -o requirements/production.lock
	$(UV_COMPILE) $(addprefix --extra ,keys mysql ports postgresql rabbitmq tracing volumes) --group build --group earlier-releases \
		--no-emit-package yappi -c requirements/production.lock pyproject.toml -o requirements/system.lock
	$(UV_COMPILE) --group kolla-images -c requirements/production.lock -o requirements/kolla-images.lock
	$(UV_COMPILE) --group kolla --no-deps -o requirements/kolla.lock
	$(UV_COMPILE) --group kolla-ansible -o requirements/kolla-ansible.lock
	$(UV_COMPILE) --group bench -c requirements/dev.lock -o requirements/bench.lock
	$(UV_COMPILE) --group bench-nova -o requirements/bench-nova.lock
	$(UV_COMPILE) --group client -o requirements/client.lock
	$(UV_COMPILE) --group peers -o requirements/peers.lock
	$(UV_COMPILE) --group openstack -o requirements/openstack.lock
	$(UV_COMPILE) --group manila-cyborg -o requirements/manila-cyborg.lock
	$(UV_COMPILE) --group consumers -o requirements/consumers.lock
	$(UV_COMPILE) --group nova -o requirements/nova.lock
	$(UV_COMPILE) --group suites -o requirements/suites.lock
	$(UV_COMPILE) --group heat -o requirements/heat.lock
	$(UV_COMPILE) --group interop -o requirements/interop.lock
	$(UV_COMPILE) --group examples -o requirements/examples.lock

clean:  ## Remove virtual environments and caches (never a cloud's state)
	rm -rf $(VENV) $(addprefix .venv-,client peers system kolla-ansible suites heat interop examples tools bench-nova openstack manila-cyborg consumers nova nova-releases pythons) .pytest_cache .mypy_cache .ruff_cache .import_linter_cache build *.egg-info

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

$(VENV)/.libvirt: $(VENV)/.dev requirements/libvirt.lock
	@sh tools/venv.sh $(VENV) requirements/libvirt.lock
	@touch $@

$(VENV)/.mysqlclient: $(VENV)/.dev requirements/mysqlclient.lock
	@sh tools/venv.sh $(VENV) requirements/mysqlclient.lock
	@touch $@

$(VENV)/.bench: $(VENV)/.mysqlclient .venv-system/.done requirements/bench.lock
	@sh tools/venv.sh $(VENV) requirements/bench.lock
	@touch $@

# OpenStack's services do not run on the newest Python.
$(patsubst %,.venv-%/.done,bench-nova heat interop peers suites): WITH_PYTHON := PYTHON=/usr/bin/python3
.venv-%/.done: requirements/%.lock tools/venv.sh
	@$(WITH_PYTHON) sh tools/venv.sh $(@D) $<
	@touch $@

# The distribution's Python runs the agents of test clouds, because only it has Ceph's bindings, and earlier releases.
.venv-system/.done: requirements/system.lock pyproject.toml | $(VENV)/.dev
	@$(VENV)/bin/uv venv --quiet --clear --python /usr/bin/python3 $(@D)
	@$(VENV)/bin/uv pip sync --quiet --python $(@D) --compile-bytecode --require-hashes $<
	@$(VENV)/bin/uv pip install --quiet --python $(@D) --no-deps --no-build-isolation --editable .
	@touch $@

.venv-tools/.done: tools/environment.yml
	@if command -v micromamba >/dev/null; then micromamba create -qy -p "$(CURDIR)/.venv-tools" -f $< && touch $@; \
	else echo "micromamba is not installed, so the tests look for the programs of $< in PATH."; fi
