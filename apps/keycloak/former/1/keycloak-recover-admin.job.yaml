# yaml-language-server: $schema=../../schemas/job.json
apiVersion: windlass/v1
kind: Job
name: keycloak-recover-admin
description: Gives the administrator the password of the vault, as the temporary one, and removes all temporary ones.
service: keycloak
networks: [default]
timeout: 5m
delete_policy: succeeded
environment:
  WINDLASS_RECOVERY_ADMIN: "ref+hook://outputs/admin"
script: |
  export PATH="$PATH:/opt/keycloak/bin" KC_CLI_PASSWORD="$KC_BOOTSTRAP_ADMIN_PASSWORD"
  session=/tmp/kcadm.config
  login() { kcadm.sh config credentials --config $session --server http://keycloak:8080 --realm master --user "$1"; }
  # Returns the id of the user of exactly this name, or nothing.
  user() { kcadm.sh get users --config $session -r master -q "username=$1" -q exact=true --fields id --format csv --noquotes; }

  # The server has just been started.
  until said=$(login "$WINDLASS_RECOVERY_ADMIN" 2>&1); do
    case $said in *invalid_grant*) echo "$said"; exit 1 ;; esac
    sleep 1
  done

  admin=$KC_BOOTSTRAP_ADMIN_USERNAME
  id=$(user "$admin")
  if [ -z "$id" ]; then
    kcadm.sh create users --config $session -r master -s "username=$admin" -s enabled=true
    kcadm.sh add-roles --config $session -r master --uusername "$admin" --rolename admin
  fi
  kcadm.sh set-password --config $session -r master --username "$admin"
  echo "$admin has the password of the vault"

  # As the administrator: nobody removes himself.
  login "$admin"
  left=$(kcadm.sh get users --config $session -r master -q username=windlass-recovery- --fields id --format csv --noquotes)
  for id in $left; do kcadm.sh delete "users/$id" --config $session -r master; done

  kcadm.sh get "realms/$WINDLASS_REALM" --config $session >/dev/null 2>&1 ||
    kcadm.sh create realms --config $session -s "realm=$WINDLASS_REALM" -s enabled=true
  echo "the realm $WINDLASS_REALM is there"
