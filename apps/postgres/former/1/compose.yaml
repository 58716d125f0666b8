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
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "{{ vars.user }}", "-d", "{{ vars.database }}"]
      interval: 3s
      timeout: 3s
      retries: 10
      start_period: 60s
    networks:
      default:
        aliases: ["{{ stack.name }}"]
volumes:
  data: {}
  dump: {}
