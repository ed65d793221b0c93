package kubetest

import (
	"bytes"
	_ "embed" // for many.yaml
	"fmt"
	"iter"
)

//go:embed many.yaml
var templates string

// Many returns the keys and values of kube-system and of n further objects of realistic sizes: 50% pods, 20%
// events, and 10% each of deployments, config maps and secrets. Another edition, up to 999,999, has the same
// keys and UIDs, and differs in one field of each of the n objects.
func Many(n, edition int) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		if system := Parse(System)[0]; !yield(Key(system), Value(system)) {
			return
		}
		shares := map[string]int{"Pod": 5, "Event": 2}
		var names, values [][]byte
		for _, u := range Parse(templates) {
			for range max(1, shares[u.GetKind()]) {
				names = append(names, []byte(Key(u)))
				values = append(values, fillNumber(Value(u), "EEEEEE", edition))
			}
		}
		const perNamespace = 1000
		for i := range n {
			numbered := func(all [][]byte) []byte {
				return fillNumber(fillNumber(all[i%len(all)], "NNNNNNNN", i), "SSSSS", i/perNamespace)
			}
			if !yield(string(numbered(names)), numbered(values)) {
				return
			}
		}
	}
}

// fillNumber replaces a placeholder by a number of the same length, which keeps protobuf valid.
func fillNumber(text []byte, placeholder string, n int) []byte {
	return bytes.ReplaceAll(text, []byte(placeholder), fmt.Appendf(nil, "%0*d", len(placeholder), n))
}
