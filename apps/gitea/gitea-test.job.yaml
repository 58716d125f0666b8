# yaml-language-server: $schema=../../schemas/job.json
apiVersion: windlass/v1
kind: Job
name: gitea-test
description: Logs in as the administrator, lists the refs of every repository, and clones the five most recently updated.
context: exec
service: gitea
timeout: 30m
script: |
  set -eu
  umask 077
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  server=http://gitea:3000
  header="Authorization: Basic $(printf %s:%s "$WINDLASS_ADMIN_USER" "$WINDLASS_ADMIN_PASSWORD" | base64 | tr -d '\n')"
  export no_proxy='*' HOME="$work" GIT_TERMINAL_PROMPT=0
  export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=http.extraHeader GIT_CONFIG_VALUE_0="$header"
  get() { printf '%s\n' "$header" | curl --fail --silent --show-error --header @- --output "$work/response" "$server/api/v1$1"; }

  get /user || { echo "cannot log in as $WINDLASS_ADMIN_USER: the password has changed, or needs a second factor" >&2; exit 1; }
  : >"$work/listed"
  page=1
  while :; do
    get "/repos/search?sort=updated&order=desc&limit=50&page=$page"
    grep -o '"clone_url":"[^"]*"' "$work/response" >>"$work/listed" || break
    page=$((page + 1))
  done
  # A fork also lists its parent, so a repository can appear twice.
  tr -d '"' <"$work/listed" | awk -F/ '!seen[$0]++ { print $(NF - 1) "/" $NF }' >"$work/repositories"

  unreadable() { echo "cannot read repository $repository" >&2; exit 1; }
  count=0
  for repository in $(cat "$work/repositories"); do
    count=$((count + 1))
    git ls-remote "$server/$repository" >/dev/null || unreadable
    [ "$count" -le 5 ] || continue
    git clone --quiet --bare --depth 1 "$server/$repository" "$work/clone" || unreadable
    rm -rf "$work/clone"
  done
  echo "read $count repositories"
