# yaml-language-server: $schema=../../schemas/job.json
# Gitea's CLI accepts a password only as an argument, where every user of the host could read it. This job therefore
# creates a temporary administrator with an access token, and sets the password through the API.
apiVersion: windlass/v1
kind: Job
name: gitea-admin
description: Creates the administrator, or resets its password to the one in the vault.
context: exec
service: gitea
timeout: 5m
retries: 1
script: |
  set -eu
  umask 077
  admin=$WINDLASS_ADMIN_USER
  work=$(mktemp -d)
  # This also removes the temporary administrators of interrupted runs.
  clean_up() {
    rm -rf "$work"
    for name in $(gitea admin user list --admin | awk '$2 ~ /^windlass-recovery-[0-9]+-[0-9]+$/ { print $2 }'); do
      gitea admin user delete --username "$name" >/dev/null
    done
  }
  trap clean_up EXIT
  # Prints the status code. The arguments are the method, the path and options for curl.
  request() {
    method=$1 path=$2
    shift 2
    curl --silent --show-error --noproxy '*' --header "@$work/header" --header 'Content-Type: application/json' \
      --output "$work/response" --write-out '%{http_code}' --request "$method" "$@" "http://127.0.0.1:3000/api/v1$path"
  }
  send() {
    status=$(request "$1" "$2" --data-binary @-)
    case $status in 2??) ;; *) echo "$1 $2 failed with status $status: $(cat "$work/response")" >&2; return 1 ;; esac
  }

  printf 'Authorization: Basic %s\n' "$(printf %s:%s "$admin" "$WINDLASS_ADMIN_PASSWORD" | base64 | tr -d '\n')" >"$work/header"
  status=$(request GET '/admin/users?limit=1')
  case $status in
    200) echo "$admin logs in with the password from the vault"; exit 0 ;;
    401 | 403) ;;
    *) echo "cannot log in as $admin: Gitea responded with status $status" >&2; exit 1 ;;
  esac

  temporary="windlass-recovery-$(date +%s)-$$"
  gitea admin user create --admin --username "$temporary" --email "$temporary@example.invalid" \
    --random-password --random-password-length 32 --must-change-password=false >/dev/null
  token=$(gitea admin user generate-access-token --username "$temporary" --scopes write:admin,read:user --raw)
  printf 'Authorization: token %s\n' "$(printf '%s\n' "$token" | tail -n 1)" >"$work/header"
  password=$(printf %s "$WINDLASS_ADMIN_PASSWORD" | sed 's/[\\"]/\\&/g')
  account="\"login_name\": \"$admin\", \"password\": \"$password\", \"must_change_password\": false"
  if [ "$(request GET "/users/$admin")" = 404 ]; then
    printf '{%s, "username": "%s", "email": "%s@example.invalid"}' "$account" "$admin" "$admin" | send POST /admin/users
  fi
  printf '{%s, "admin": true}' "$account" | send PATCH "/admin/users/$admin"
  # The login is not checked again: a second factor on the account would fail it, and with it every update and restore.
  echo "set the password of $admin from the vault"
