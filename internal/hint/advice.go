package hint

// PassIdentity is the advice for a command that has no identity. A person needs one for many commands in a
// row, so the advice names the variable too.
const PassIdentity = "pass the file with the secret key: --identity FILE; for all commands: export STEWARD_IDENTITY=FILE"
