services:
  mariadb:
    image: {{ (vars.image or "mariadb:" ~ version) | tojson }}
    init: true
    restart: unless-stopped
    stop_grace_period: 60s
    user: "{{ vars.uid }}:{{ vars.gid }}"
    environment:
      MARIADB_DATABASE: "{{ vars.database }}"
      MARIADB_USER: "{{ vars.user }}"
      MARIADB_PASSWORD: "{{ vars.password }}"
      MARIADB_ROOT_PASSWORD: "{{ vars.rootPassword }}"
      # Consumers join this stack's network, so root must not be reachable over it.
      MARIADB_ROOT_HOST: localhost
      # Upgrades the system tables when `version` is raised.
      MARIADB_AUTO_UPGRADE: "1"
    volumes:
      - "data:/var/lib/mysql:rw:0700:{{ vars.uid }}:{{ vars.gid }}"
      # Dumps are written here before a backup, and replayed from here after a restore.
      - "dump:/dump:rw:0700:{{ vars.uid }}:{{ vars.gid }}"
    healthcheck:
      # `--connect` fails on the temporary server that the image runs while it initializes the database.
      test: ["CMD", "healthcheck.sh", "--connect", "--innodb_initialized"]
      interval: 3s
      timeout: 5s
      retries: 10
      start_period: 180s
    networks:
      default:
        aliases: ["{{ stack.name }}"]
volumes:
  data: {}
  dump: {}
