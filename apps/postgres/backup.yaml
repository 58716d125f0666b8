# yaml-language-server: $schema=../../schemas/backup.json
# What is kept is a dump, not the files of the server: it is consistent while the server works, small, and read by newer versions too.
apiVersion: windlass/v1
kind: Backup
description: A dump of all roles and databases, taken while the server works.
databases: { postgres: postgres }
volumes: { exclude: [dump] }
