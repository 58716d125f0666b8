services:
  mariadb:
    image: {{ (vars.image or "mariadb:" ~ version) | tojson }}
    init: true
    restart: unless-stopped
    stop_grace_period: 60s
    user: "{{ vars.uid }}:{{ vars.gid }}"
    # The image sets the passwords only in a new database. For an existing one, the server reads them from a file as it starts,
    # which needs no old password. The temporary server that upgrades the system tables has no accounts, and skips them.
    entrypoint:
      - sh
      - -ec
      - |
        set_password() {
          hex=$$(printf %s "$$3" | od -An -v -tx1 | tr -d ' \n')
          echo "SET @due = !@@skip_grant_tables AND EXISTS (SELECT 1 FROM mysql.global_priv WHERE User = '$$1' AND Host = '$$2');"
          echo "EXECUTE IMMEDIATE IF(@due, CONCAT('SET PASSWORD FOR ''$$1''@''$$2'' = PASSWORD(', QUOTE(_utf8mb4 x'$$hex'), ')'), 'DO 0');"
        }
        if [ "$$1" = mariadbd ] && [ -d /var/lib/mysql/mysql ]; then
          (
            umask 077
            exec >/dev/shm/passwords.sql
            echo "SET NAMES utf8mb4, sql_mode = '', sql_log_bin = 0;"
            [ -z "$$MARIADB_ROOT_PASSWORD" ] || set_password root localhost "$$MARIADB_ROOT_PASSWORD"
            [ -z "$$MARIADB_PASSWORD" ] || set_password "$$MARIADB_USER" % "$$MARIADB_PASSWORD"
          )
          set -- "$$@" --init-file=/dev/shm/passwords.sql
        fi
        exec docker-entrypoint.sh "$$@"
      - sh
    command: [mariadbd]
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
