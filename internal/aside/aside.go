// Package aside lets a released struct carry a value between the packages of this module. An exported field
// would be one more promise. The struct embeds a Value under an unexported name:
//
//	type remedy = aside.Value[hint.Text]
//	type Finding struct{ remedy }
//
// JSON does not show it, so what was stored has the zero value.
package aside

// A Value is embedded in the struct that carries it.
type Value[T any] struct{ value T } //nolint:unused // the linter does not follow a generic interface

func (v *Value[T]) address() *T { return &v.value } //nolint:unused // likewise

// A Carrier is a pointer to a struct that embeds a Value.
type Carrier[T any] interface{ address() *T }

// Of returns the place of the value that a struct carries.
func Of[T any](c Carrier[T]) *T { return c.address() }
