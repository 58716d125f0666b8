# A machine for the suites on a runner that is not Debian. They install their own Docker engine in it, so it must be privileged.
FROM node:26-bookworm
COPY --from=mambaorg/micromamba:2.9.0 /bin/micromamba /usr/local/bin/micromamba
# The package lists stay, because the set-up finds Debian's archive through them.
RUN apt-get update && apt-get install -y --no-install-recommends iproute2 zstd
COPY . /srv/windlass
WORKDIR /srv/windlass
# Engines keep their layers here, and an overlay file system cannot hold the upper layer of another.
VOLUME /tmp /var/tmp /var/lib/windlass-engine /var/cache/windlass
# Without /.dockerenv, Windlass behaves as it does on a host.
ENTRYPOINT ["sh", "-ec", "rm -f /.dockerenv; mount --make-rshared /; exec \"$@\"", "sh"]
