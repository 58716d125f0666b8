// Tells how to get a restic that Windlass can use.

export const INSTALL_RESTIC =
  "install restic 0.18 or newer on the controller's host (Windlass's Debian package brings it; otherwise take it from Debian 13 or https://restic.net)";
