# yaml-language-server: $schema=../../schemas/app.json
apiVersion: windlass/v1
kind: App
name: gitea
version: "1.25"
description: A Gitea server on PostgreSQL.
vars:
  image:
    description: a rootless Gitea image, with its tag; by default, the official one in the stack's `version`
    default: ""
  url:
    description: the public address, which Gitea uses in links and clone URLs
    default: http://localhost:3000/
    pattern: "https?://[^\\s\"\\\\]+"
  sshPort:
    type: integer
    description: the public SSH port in clone URLs; the container always listens on 2222
    default: 2222
    minimum: 1
    maximum: 65535
  adminUser:
    description: the administrator that the hooks create and log in as
    default: gitea-admin
    pattern: "[a-z][a-z0-9]{0,19}(?:[._-][a-z0-9]{1,19})?"
  adminPassword:
    secret: true
    description: the administrator's password, of at least 8 characters; it is reset to this after each update and restore
    default: "@secret(32,alnum)!"
  secretKey:
    secret: true
    description: the key that encrypts two-factor secrets and stored credentials in the database; never change it
    default: "@secret(64,alnum)!"
  jwtSecret:
    secret: true
    description: the key that signs Gitea's own tokens; 32 bytes in unpadded base64url, which is 43 characters
    default: "@secret(43,alnum)!"
  settings:
    type: map
    description: further app.ini settings, by section and key
    default: {}
plugs:
  database: { interface: postgres }
provides:
  http:
    host: "{{ stack.name }}"
    port: 3000
    url: "http://{{ stack.name }}:3000"
hooks:
  post_install: &admin [{ job: gitea-admin }]
  post_update: *admin
  post_restore: *admin
  test: [{ job: gitea-test }]
