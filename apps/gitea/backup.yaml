# yaml-language-server: $schema=../../schemas/backup.json
# Accounts, issues and settings are in the database, which is a separate stack. Back up both as a group.
apiVersion: windlass/v1
kind: Backup
description: Repositories, attachments and keys, read while the server is stopped.
quiesce: { gitea: stop }
