# yaml-language-server: $schema=../../schemas/app.json
apiVersion: windlass/v1
kind: App
name: mariadb
version: "11.8"
description: A MariaDB server with one database and its owner.
vars:
  image:
    description: the image, with its tag; by default, mariadb in the stack's `version`
    default: ""
  database:
    description: the database that is created at the first start
    default: app
    pattern: "[a-z_][a-z0-9_]{0,62}"
  user:
    description: the user with all privileges on the database; not root
    default: app
    pattern: "(?!(?:root|healthcheck)$)[a-z_][a-z0-9_]{0,62}"
  password:
    secret: true
    description: the user's password, which is set at the first start and by a restore
    default: "@secret(32,alnum)!"
  rootPassword:
    secret: true
    description: the password of root@localhost, which is set at the first start and by a restore
    default: "@secret(32,alnum)!"
  uid:
    type: integer
    description: the user ID of the server, and the owner of the volumes
    default: 999
    minimum: 1
  gid:
    type: integer
    description: the group ID of the server and of the volumes
    default: 999
    minimum: 0
provides:
  mysql:
    host: "{{ stack.name }}"
    port: 3306
    database: "{{ vars.database }}"
    user: "{{ vars.user }}"
    password: "{{ vars.password }}"
hooks:
  test: [{ job: mariadb-test }]
