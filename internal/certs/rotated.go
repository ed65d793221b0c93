package certs

import "errors"

// ErrRotated is why a machine refuses to move to the CA that has issued its certificates.
var ErrRotated = errors.New("nothing to rotate")
