// Tells how to get a restic that Windlass can use.

export const INSTALL_RESTIC =
  "install restic 0.18 or newer on the controller's host, with `apt install restic` on Debian 13 or from https://restic.net";
