services:
  redis:
    image: {{ (vars.image or "redis:" ~ version) | tojson }}
    init: true
    restart: unless-stopped
    user: "{{ vars.uid }}:{{ vars.gid }}"
    # The password goes by a file that only the server reads, so that no process list shows it.
    command:
      - sh
      - -c
      - umask 077 && printf 'requirepass %s\n' "$$REDIS_PASSWORD" >/tmp/redis.conf && exec redis-server /tmp/redis.conf --dir /data --appendonly yes --maxmemory {{ vars.maxMemory }}
    environment:
      REDIS_PASSWORD: "{{ vars.password }}"
    volumes:
      - "data:/data:rw:0700:{{ vars.uid }}:{{ vars.gid }}"
    healthcheck:
      test: ["CMD-SHELL", "REDISCLI_AUTH=$$REDIS_PASSWORD redis-cli ping | grep -q PONG"]
      interval: 3s
      timeout: 3s
      retries: 5
      start_period: 15s
    networks:
      default:
        aliases: ["{{ stack.name }}"]
volumes:
  data: {}
