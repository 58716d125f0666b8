services:
  gitea:
    image: {{ (vars.image or "docker.gitea.com/gitea:" ~ version ~ "-rootless") | tojson }}
    restart: unless-stopped
    stop_grace_period: 60s
    environment:
      # Defaults that `settings` can override.
      <<:
        GITEA__service__DISABLE_REGISTRATION: "true"
        GITEA__server__LFS_START_SERVER: "true"
        # An empty value selects the host of ROOT_URL. The image would set localhost.
        GITEA__server__SSH_DOMAIN: ""
      GITEA__server__ROOT_URL: {{ vars.url | tojson }}
      GITEA__server__SSH_PORT: "{{ vars.sshPort }}"
      GITEA__database__DB_TYPE: postgres
      GITEA__database__HOST: "{{ plugs.database.host }}:{{ plugs.database.port }}"
      GITEA__database__NAME: "{{ plugs.database.database }}"
      GITEA__database__USER: "{{ plugs.database.user }}"
      GITEA__database__PASSWD: "{{ plugs.database.password }}"
      GITEA__security__INSTALL_LOCK: "true"
      GITEA__security__SECRET_KEY: "{{ vars.secretKey }}"
      GITEA__oauth2__JWT_SECRET: "{{ vars.jwtSecret }}"
{%- for section, entries in vars.settings | dictsort %}
{%- for key, value in entries | dictsort %}
      {{ ("GITEA__" ~ (section | replace(".", "_0X2E_") | replace("-", "_0X2D_")) ~ "__" ~ key) | tojson }}: {{ value | tojson }}
{%- endfor %}
{%- endfor %}
      # For the jobs, which inherit this environment.
      WINDLASS_ADMIN_USER: "{{ vars.adminUser }}"
      WINDLASS_ADMIN_PASSWORD: "{{ vars.adminPassword }}"
    volumes:
      - "data:/var/lib/gitea:rw:0700:1000:1000"
    # The image writes app.ini from the environment at each start. On a volume, the file would keep removed settings and
    # put the secrets into every archive.
    tmpfs: ["/etc/gitea:uid=1000,gid=1000,mode=0700"]
    healthcheck:
      test: ["CMD", "curl", "--fail", "--silent", "--noproxy", "*", "--output", "/dev/null", "http://127.0.0.1:3000/api/healthz"]
      interval: 3s
      timeout: 5s
      retries: 10
      start_period: 180s
    networks:
      default:
        aliases: ["{{ stack.name }}"]
      database: {}
volumes:
  data: {}
networks:
  database: { name: "{{ plugs.database.network }}", external: true }
