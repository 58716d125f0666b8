// Lists the signature verification codes. Each has a fixed verdict, so that a failure can never be reported as valid.

export type Verdict = 'valid' | 'valid-history-only' | 'invalid';

interface Reason {
  readonly verdict: Verdict;
  readonly help: string;
}

const invalid = (help: string) => ({ verdict: 'invalid', help }) as const;
const history = (help: string) => ({ verdict: 'valid-history-only', help }) as const;

/** Every code that a verification result can have, with its help text. */
export const SIGNATURE_REASONS = {
  ok: { verdict: 'valid', help: 'The signature is valid and its key is currently trusted.' },

  // The signature was valid when it was made, but no longer authorises anything.
  'signer-expired-since': history(
    'The valid-before of the allowed_signers line has passed; sign again with a current key.',
  ),
  'certificate-expired-since': history(
    'The SSH certificate expired after signing; sign again with a current certificate.',
  ),
  'key-expired-since': history('The OpenPGP key or signing subkey expired after signing; extend it and sign again.'),
  'key-retired-since': history('The key was revoked later as superseded or retired; sign again with its successor.'),

  // The revision and the repository.
  'unknown-rev': invalid('No object, ref or tag has this name in the repository.'),
  'ambiguous-rev': invalid('The abbreviated ID matches several objects; use more digits.'),
  'unreadable-object': invalid('The object is missing or damaged in the repository; run git fsck.'),
  'unreadable-repository': invalid('The directory is not a git repository or cannot be read; check --git-dir.'),
  'sha256-repository': invalid('Repositories with SHA-256 object ids are not supported; use a SHA-1 repository.'),
  'not-commit-or-tag': invalid('Only commits and annotated tags carry signatures; this is a tree or a blob.'),
  'object-too-large': invalid('The commit or tag exceeds the size limit.'),
  'oid-mismatch': invalid('The content does not match its object ID; the repository is corrupt or was tampered with.'),

  // The trust roots.
  'bad-time': invalid('The verification time is not a valid date; check --at.'),
  'bad-allowed-signers': invalid('The allowed signers file is unreadable or invalid; fix the reported problem.'),
  'bad-keyring': invalid('The keyring is corrupt or contains secret keys; export the public keys again.'),
  'bad-revocation-list': invalid(
    'The revocation list is unreadable or invalid, so no signature is accepted; fix or restore it.',
  ),

  // The object.
  'nul-byte': invalid('The object contains a NUL byte, which can hide text from git tools.'),
  'malformed-object': invalid('The object is not a well-formed commit or tag.'),
  'malformed-header': invalid('A header line is malformed.'),
  'missing-header': invalid('A required header is missing.'),
  'duplicate-header': invalid('A header that must be unique is repeated, which makes its value ambiguous.'),
  'header-order': invalid('The headers are not in the order that git writes.'),
  'bad-date': invalid('The date of the author, committer or tagger is malformed.'),
  'no-date': invalid('The tag has no tagger, so its signing date is unknown.'),
  'no-signature': invalid('The object is not signed.'),
  'several-signatures': invalid('The object carries more than one signature.'),
  'extra-signature-header': invalid('The object has an unexpected header that starts with gpgsig.'),
  'tag-name-mismatch': invalid(
    'The tag was signed under another name than its ref; push it under its own name, or sign a new tag.',
  ),

  // The strict format rules for statements.
  'not-single-parent': invalid(
    'A statement commit must have exactly one parent; merge and root commits are not allowed.',
  ),
  'mergetag-header': invalid('A statement must not have a mergetag header.'),
  'encoding-header': invalid('A statement must be UTF-8 and must not have an encoding header.'),
  'extra-blank-line': invalid('A statement must have exactly one blank line between its headers and its message.'),
  'tag-target': invalid('A statement tag must point to a commit.'),
  'extra-tag-header': invalid('A statement tag may only have the headers object, type, tag and tagger.'),

  // The armor.
  'unknown-signature-format': invalid('The signature is neither an SSH nor an OpenPGP signature.'),
  'x509-signature': invalid('X.509 signatures are not supported; sign with SSH or OpenPGP.'),
  'not-detached': invalid('The signature wraps a message; a detached signature is needed.'),
  'malformed-armor': invalid('The ASCII armor of the signature is malformed.'),
  'several-armors': invalid('The signature field contains more than one armor block.'),
  'trailing-armor': invalid('Text follows the end of the armor.'),
  'armor-header': invalid('The OpenPGP armor has a header other than Version or Comment.'),
  'armor-checksum': invalid('The checksum of the OpenPGP armor is wrong.'),
  'non-canonical-base64': invalid('The base64 of the armor is not canonical.'),
  'signature-too-large': invalid('The signature exceeds the size limit.'),

  // SSH signatures.
  'malformed-ssh-signature': invalid('The SSH signature is not well formed.'),
  'ssh-signature-version': invalid('The SSH signature has a version other than 1.'),
  'wrong-namespace': invalid('The SSH signature was made for a namespace other than git.'),
  'reserved-not-empty': invalid('The reserved field of the SSH signature is not empty.'),
  'hash-refused': invalid('The signature uses a hash algorithm that is not accepted; use SHA-256 or SHA-512.'),
  'malformed-key': invalid('The public key in the signature is not well formed.'),
  'key-type-refused': invalid('Keys of this type are not accepted; use Ed25519, ECDSA or RSA.'),
  'weak-key': invalid('The key is too weak; use Ed25519, ECDSA, or RSA of at least 2048 bits.'),
  'algorithm-mismatch': invalid('The signature algorithm does not match the key type.'),
  'sha1-signature': invalid('The signature was made with RSA and SHA-1; sign with rsa-sha2-512.'),
  'bad-signature': invalid('The signature does not match the signed content.'),
  'no-user-presence': invalid('The security key signed without a touch.'),
  // No setting demands a PIN, so nothing gives this code. It stays because it was released.
  'no-user-verification': invalid('The security key signed without a PIN or a fingerprint.'),
  'malformed-certificate': invalid('The SSH certificate is not well formed.'),
  'nested-certificate': invalid('The certificate was issued by another certificate; a plain authority key is needed.'),
  'certificate-type': invalid('The certificate is not a user certificate.'),
  'certificate-bad-signature': invalid('The certificate was not signed by the authority that it names.'),
  'certificate-critical-option': invalid('The certificate has a critical option; issue one without.'),
  'certificate-without-principals': invalid('The certificate names no principal; issue one with -n.'),
  'weak-authority': invalid('The certificate authority key is too weak or of an unsupported type.'),
  'authority-sha1': invalid('The certificate was signed with RSA and SHA-1; issue it with -t rsa-sha2-512.'),

  // The signer.
  'unknown-key': invalid('The signing key is not trusted; add it if its owner is allowed to sign.'),
  'unknown-authority': invalid('No cert-authority line names the authority of the certificate.'),
  'authority-key-signed': invalid(
    'The key is only trusted as a certificate authority and cannot sign commits or tags.',
  ),
  'bad-signer-line': invalid('The allowed_signers line of this key is malformed; fix the reported line.'),
  'namespace-not-allowed': invalid('The allowed_signers line of this key does not allow the namespace git.'),
  'wildcard-principal': invalid(
    'The allowed_signers line of this key has only wildcard principals; add a literal name.',
  ),
  'principal-mismatch': invalid('No principal of the certificate matches the cert-authority line.'),
  revoked: invalid('The key is revoked.'),
  'revoked-authority': invalid('The certificate authority is revoked.'),
  'revoked-certificate': invalid('The certificate is revoked by serial number or key id.'),

  // Dates.
  'dated-in-future': invalid('The object or its signature is dated in the future.'),
  'not-yet-valid': invalid(
    'The key or certificate was not yet valid at the date of the object, or is not yet valid now.',
  ),
  'key-expired': invalid('The key, certificate or allowed_signers line had already expired at the date of the object.'),
  'signature-expired': invalid('The signature had expired at the date of the object.'),
  'signature-expired-since': invalid('The signature has expired; sign again.'),
  'signature-date-mismatch': invalid(
    'The signature was made more than 300 s from the date of the committer or tagger.',
  ),

  // OpenPGP.
  'malformed-openpgp': invalid('The OpenPGP signature is not well formed.'),
  'several-signature-packets': invalid('The armor contains more than one OpenPGP packet.'),
  'signature-version': invalid('Only version 4 OpenPGP signatures are accepted.'),
  'not-binary-signature': invalid('The OpenPGP signature is not over binary data.'),
  'critical-subpacket': invalid('The OpenPGP signature has an unsupported critical subpacket or notation.'),
  'no-signature-date': invalid('The OpenPGP signature must have exactly one creation time in its signed area.'),
  'no-issuer': invalid('The OpenPGP signature does not identify its signing key.'),
  'key-not-bound': invalid(
    'The OpenPGP key has no valid user id, or its subkey is not bound to it in both directions.',
  ),
  'weak-self-signature': invalid(
    'The OpenPGP key is self-signed with a weak hash such as SHA-1; renew its self-signatures.',
  ),
  'key-cannot-sign': invalid('The OpenPGP key or subkey is not marked as a signing key.'),
  'key-unusable': invalid('The OpenPGP key uses an unsupported format or feature; sign with a different key.'),

  'internal-error': invalid(
    'The object is refused because of an internal verification error; please report this as a bug.',
  ),
} as const satisfies Record<string, Reason>;

export type ReasonCode = keyof typeof SIGNATURE_REASONS;

/** The codes with an `invalid` verdict. Parsers may throw only these. */
export type RefusalCode = {
  [K in ReasonCode]: (typeof SIGNATURE_REASONS)[K]['verdict'] extends 'invalid' ? K : never;
}[ReasonCode];
