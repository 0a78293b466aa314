# A whole cloud in a container. docs/getting-started/container.md explains how to use it.
#
#   docker build -f Containerfile -t localhost/kilonova .
#   podman build --format docker -t localhost/kilonova .     (the format "oci" drops the health check)
ARG BASE=docker.io/library/debian:bookworm-slim

FROM ${BASE} AS python
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates python3 \
    && apt-get clean && rm -rf /var/lib/apt/lists/*

FROM python AS build
RUN apt-get update && apt-get install -y --no-install-recommends python3-venv
# Another package index than PyPI, if you need one.
ARG PIP_INDEX_URL
WORKDIR /source
COPY requirements/runtime.lock requirements/
RUN python3 -m venv /opt/kilonova \
    && /opt/kilonova/bin/pip install --no-cache-dir --no-deps --require-hashes -r requirements/runtime.lock
COPY pyproject.toml README.md LICENSE ./
COPY kilonova kilonova
RUN /opt/kilonova/bin/pip install --no-cache-dir --no-deps --no-build-isolation .

FROM python
LABEL org.opencontainers.image.title="Kilonova" \
      org.opencontainers.image.description="An OpenStack-compatible cloud with simulated hypervisors"
RUN useradd --uid 10001 --user-group --home-dir /var/lib/kilonova kilonova \
    && install -d -o kilonova -g kilonova -m 700 /var/lib/kilonova
COPY --from=build /opt/kilonova /opt/kilonova
# With KILONOVA_CONTAINER, `kilonova up` prints commands for a shell outside the container.
ENV PATH=/opt/kilonova/bin:/usr/sbin:/usr/bin:/sbin:/bin KILONOVA_STATE_DIR=/var/lib/kilonova KILONOVA_CONTAINER=1
USER 10001:10001
VOLUME /var/lib/kilonova
EXPOSE 8774
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s CMD ["kilonova", "status"]
# Arguments of the container are further options of `kilonova up`. A second --host replaces this one.
ENTRYPOINT ["kilonova", "up", "--host", "0.0.0.0"]
