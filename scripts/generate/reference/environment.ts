// Describes the environment variables that Windlass reads.

export const ENVIRONMENT: Readonly<Record<string, string>> = {
  WINDLASS_SOURCE: 'the repository, like `--source`',
  WINDLASS_SOURCE_PASSWORD: 'the password or token of an HTTP source',
  WINDLASS_FORGE_TOKEN: 'the API token with which `--pr` opens a pull request',
  WINDLASS_FORGE: 'the kind of forge for `--pr`, if it is not detected: `github`, `gitlab`, `gitea` or `forgejo`',
  WINDLASS_FORGE_URL: "the forge's web address for `--pr`, if the remote's URL does not imply it",
  WINDLASS_STATE: 'the state directory, like `--state`',
  WINDLASS_STATUS_KEY: 'the fingerprints of the keys that may sign the status document; overrides the pin of a clone',
  WINDLASS_OVERLAY: 'the overlay directory, like `--overlay`',
  'WINDLASS_API_TOKEN WINDLASS_API_TOKEN_FILE':
    'the operator token of the HTTP server, as text or in a file, unless `api.tokenFile` is set; with `--server`, the token to send',
  'WINDLASS_API_READ_ONLY_TOKEN WINDLASS_API_READ_ONLY_TOKEN_FILE':
    'the read-only token of the HTTP server, as text or in a file, unless `api.readOnlyTokenFile` is set',
  'WINDLASS_WEBHOOK_SECRET WINDLASS_WEBHOOK_SECRET_FILE':
    'the webhook secret, as text or in a file, unless `api.webhookSecretFile` is set',
  WINDLASS_SERVER: "the address of a controller's HTTP API, like `--server`",
  WINDLASS_CA_FILE: 'the certificate authority of that address, like `--ca-file`',
  WINDLASS_KIT_PASSPHRASE: 'the passphrase of a recovery kit, instead of the prompt',
  WINDLASS_AGE_KEY: "the vault's age key; it takes precedence over a key file",
  WINDLASS_VAULT_TOKEN: 'the OpenBao or Vault token, unless `vault.tokenFile` is set',
  'WINDLASS_SECRET_*': 'values that `ref+env://` may read',
  'SOPS_AGE_KEY SOPS_AGE_KEY_FILE': 'age keys for SOPS files, as text or in a file',
  'DOCKER_HOST DOCKER_CONTEXT': 'the engine of the node `local`, unless `--host` or `nodes.local` names one',
  'DOCKER_TLS_VERIFY DOCKER_CERT_PATH': 'TLS for the Docker engine, as for the docker client',
  DOCKER_CONFIG: 'the directory of Docker contexts and registry credentials; default: `~/.docker`',
  'AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN': 'the credentials of an S3 store that configures none',
  SSH_AUTH_SOCK: 'the SSH agent, for a source without `sshKeyFile`',
  'http_proxy https_proxy all_proxy no_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY NO_PROXY':
    'the [proxy](controller.md#proxies) for git, the forge, notifications and S3',
  'SSL_CERT_FILE SSL_CERT_DIR GIT_SSL_CAINFO': 'the CA certificates for git fetches',
  XDG_STATE_HOME: 'the parent of the default state directory, except for root',
  XDG_CONFIG_HOME: 'the parent of the default SOPS key file, `sops/age/keys.txt`',
  NO_COLOR: 'disables colour',
};
