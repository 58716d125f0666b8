# The build context is the globally installed package, or a clone after `npm ci`. See docs/install.md.

# Needs Node.js 26, and either git or apt-get.
ARG BASE_IMAGE=node:26-trixie-slim
# Provides the Docker client with its Compose and Buildx plugins.
ARG DOCKER_CLI_IMAGE=docker:28-cli

FROM ${DOCKER_CLI_IMAGE} AS docker-cli

FROM ${BASE_IMAGE}
RUN command -v git || { \
      apt-get update \
      && apt-get install -y --no-install-recommends ca-certificates git openssh-client restic \
      && rm -rf /var/lib/apt/lists/*; \
    }
COPY --from=docker-cli /usr/local/bin/docker /usr/local/bin/docker
COPY --from=docker-cli /usr/local/libexec/docker/cli-plugins /usr/local/libexec/docker/cli-plugins
COPY node_modules /opt/windlass/node_modules
COPY package.json LICENSE /opt/windlass/
COPY apps /opt/windlass/apps
COPY schemas /opt/windlass/schemas
COPY dist /opt/windlass/dist
RUN ln -s /opt/windlass/dist/main.js /usr/local/bin/windlass && windlass catalog list && docker compose version
WORKDIR /etc/windlass
ENTRYPOINT ["windlass"]
CMD ["run"]
