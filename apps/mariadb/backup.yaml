# yaml-language-server: $schema=../../schemas/backup.json
# The archive holds a dump instead of the server's files, because a dump is consistent while the server runs.
apiVersion: windlass/v1
kind: Backup
description: A dump of all accounts and databases, taken while the server runs.
databases: { mariadb: mariadb }
volumes: { exclude: [dump] }
