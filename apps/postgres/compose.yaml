services:
  postgres:
    image: {{ (vars.image or "postgres:" ~ version) | tojson }}
    init: true
    restart: unless-stopped
    stop_grace_period: 30s
    environment:
      POSTGRES_DB: "{{ vars.database }}"
      POSTGRES_USER: "{{ vars.user }}"
      POSTGRES_PASSWORD: "{{ vars.password }}"
      PGDATA: "{{ vars.dataDirectory }}/pgdata"
    volumes:
      - "data:{{ vars.dataDirectory }}:rw:0700:{{ vars.uid }}:{{ vars.gid }}"
      # Dumps are written here before a backup, and replayed from here after a restore.
      - "dump:/dump:rw:0700:{{ vars.uid }}:{{ vars.gid }}"
    healthcheck:
      # Over TCP: the server that the image runs while it makes the database listens on its socket only.
      # The image sets the password only in a new database, so the first check after each start brings it up to date. Only a
      # login at the container's own address tests it, because the image trusts local connections.
      test:
        - CMD-SHELL
        - |
          set -e
          pg_isready -h 127.0.0.1 -U "$$POSTGRES_USER" -d "$$POSTGRES_DB"
          [ ! -e /dev/shm/password-checked ] || exit 0
          command -v psql >/dev/null || { echo 'cannot check the password: the image has no psql'; exit 0; }
          export PGUSER="$$POSTGRES_USER" PGPASSWORD="$$POSTGRES_PASSWORD" PGDATABASE=postgres PGCONNECT_TIMEOUT=3
          read -r host </proc/sys/kernel/hostname
          psql -qXw -h "$$host" -c '' 2>/dev/null || psql -qXw -v ON_ERROR_STOP=1 -v VERBOSITY=terse <<'SQL'
          SET log_statement = none; SET log_min_duration_statement = -1; SET log_min_error_statement = panic;
          SET pg_stat_statements.track_utility = off;
          \set password `printf %s "$$POSTGRES_PASSWORD"`
          ALTER ROLE CURRENT_USER PASSWORD :'password';
          SQL
          : >/dev/shm/password-checked
      interval: 3s
      timeout: 10s
      retries: 10
      start_period: 60s
    networks:
      default:
        aliases: ["{{ stack.name }}"]
volumes:
  data: {}
  dump: {}
