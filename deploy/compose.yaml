# Runs the controller in a container. Its variables are read from the .env file of the folder in which you run
# `docker compose`, usually /etc/windlass. See docs/install.md.
name: windlass

services:
  controller:
    image: ${WINDLASS_IMAGE:-windlass:local}
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [BASE_IMAGE, DOCKER_CLI_IMAGE]
    restart: unless-stopped
    # Lets a running deploy finish.
    stop_grace_period: 10m
    # Hooks and port checks need the host's network. Locks record a host name and a process ID, which must mean the
    # same to a recreated container and to `windlass` on the host.
    network_mode: host
    pid: host
    environment:
      WINDLASS_STATE: ${WINDLASS_STATE:-/var/lib/windlass}
      WINDLASS_OVERLAY: ${WINDLASS_OVERLAY:-}
    env_file:
      - path: ${WINDLASS_CONFIG_DIR:-/etc/windlass}/environment
        required: false
    volumes:
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
      - ${WINDLASS_CONFIG_DIR:-/etc/windlass}:/etc/windlass:ro
      # The engine resolves bind mounts on the host, so these paths must be equal on both sides.
      - ${WINDLASS_STATE:-/var/lib/windlass}:${WINDLASS_STATE:-/var/lib/windlass}
      - ${WINDLASS_OVERLAY:-/dev/null}:${WINDLASS_OVERLAY:-/run/no-overlay}
