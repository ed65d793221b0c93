package prepare

import (
	"fmt"
	"slices"
	"strings"
)

// An Address is a cluster IP or node port of a Service. No two Services can have the same one.
type Address struct {
	// Name is like "cluster IP 10.96.0.7" or "node port 30080".
	Name string
	// Field is the path by which an API server rejects the address.
	Field string
	// Drop removes the address from the Service, which then gets a free one.
	Drop func()
}

// Addresses returns the addresses of a Service, which may be nil.
func Addresses(service *apiObject) (all []Address) {
	ips, _ := valueAt(service, "spec", "clusterIPs").([]any)
	for _, v := range ips {
		if ip, ok := v.(string); ok && ip != "None" {
			drop := func() { carryIPs(service, nil) }
			all = append(all, Address{"cluster IP " + ip, "spec.clusterIPs", drop})
		}
	}
	addPort := func(field string, in *apiObject, path ...string) {
		if port, _ := valueAt(in, path...).(int64); port != 0 {
			drop := func() { Carry(in, nil, path...) }
			all = append(all, Address{fmt.Sprint("node port ", port), field, drop})
		}
	}
	for i, port := range itemsAt(service, "spec.ports") {
		addPort(fmt.Sprintf("spec.ports[%d].nodePort", i), port, "nodePort")
	}
	addPort("spec.healthCheckNodePort", service, "spec", "healthCheckNodePort")
	return all
}

func carryIPs(want, live *apiObject) {
	Carry(want, live, "spec", "clusterIP")
	Carry(want, live, "spec", "clusterIPs")
}

// FitAddresses removes the addresses from a Service that it cannot have, and returns a note on each. Live is
// the Service if it exists. Holders has the Services of the cluster by the names of their addresses.
func FitAddresses(want, live *apiObject, holders map[string]string) (notes []string) {
	own := Addresses(live)
	for _, a := range Addresses(want) {
		immutable := slices.IndexFunc(own, func(b Address) bool {
			return b.Field == a.Field && !strings.HasPrefix(a.Field, "spec.ports")
		})
		switch {
		case slices.ContainsFunc(own, func(b Address) bool { return b.Name == a.Name }):
			continue
		case immutable >= 0:
			notes = append(notes, "keeps "+own[immutable].Name+", which is immutable; it had "+a.Name)
		case holders[a.Name] != "":
			notes = append(notes, a.Name+" is taken by "+holders[a.Name]+"; another is used")
		default:
			continue
		}
		a.Drop()
	}
	return slices.Compact(notes)
}
