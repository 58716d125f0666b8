services:
  keycloak:
    image: {{ (vars.image or "quay.io/keycloak/keycloak:" ~ version) | tojson }}
    init: true
    restart: unless-stopped
    stop_grace_period: 30s
    command: ["start"]
    environment:
      KC_DB: postgres
      KC_DB_URL: "jdbc:postgresql://{{ plugs.database.host }}:{{ plugs.database.port }}/{{ plugs.database.database }}"
      KC_DB_USERNAME: "{{ plugs.database.user }}"
      KC_DB_PASSWORD: "{{ plugs.database.password }}"
      # Read only while there is no master realm; from then on the hooks see to the password.
      KC_BOOTSTRAP_ADMIN_USERNAME: "{{ vars.adminUser }}"
      KC_BOOTSTRAP_ADMIN_PASSWORD: "{{ vars.adminPassword }}"
      KC_HEALTH_ENABLED: "true"
      KC_HTTP_ENABLED: "true"
{%- if vars.hostname %}
      KC_PROXY_HEADERS: xforwarded
      KC_HOSTNAME: {{ vars.hostname | tojson }}
{%- else %}
      KC_HOSTNAME_STRICT: "false"
{%- endif %}
      # For the jobs, which take this environment over.
      WINDLASS_REALM: "{{ vars.realm }}"
    healthcheck:
      # The image has neither curl nor wget.
      test:
        - CMD
        - bash
        - -c
        - |
          exec 3<>/dev/tcp/127.0.0.1/9000 || exit 1
          printf 'GET /health/ready HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n' >&3
          read -r _ status _ <&3
          [ "$$status" = 200 ]
      interval: 3s
      timeout: 5s
      retries: 10
      start_period: 180s
    networks:
      default:
        aliases: ["{{ stack.name }}"]
      database: {}
networks:
  database: { name: "{{ plugs.database.network }}", external: true }
