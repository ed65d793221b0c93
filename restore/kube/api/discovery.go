package api

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"

	discoveryv2 "k8s.io/api/apidiscovery/v2"

	"etcd-steward/restore/kube"
)

// asDiscovery asks for all groups in one response. Kubernetes 1.27 to 1.29 call the same format v2beta1.
const asDiscovery = asJSON + ";g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList," +
	asJSON + ";g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList," + asJSON

// A Resource is a type that a cluster serves, in its preferred version.
type Resource struct {
	kube.Type
	Versions []string // all that are served, the preferred one first
	Verbs    []string
}

// Discovery lists what a cluster serves. It can be incomplete until the API server is ready.
type Discovery struct {
	Resources []Resource
	// Stale are the versions of groups whose aggregated server does not answer: metrics.k8s.io/v1beta1.
	Stale []string
}

// Types asks which types the cluster serves. It needs Kubernetes 1.27 or later.
func (c *Client) Types(ctx context.Context) (*Discovery, error) {
	d := &Discovery{}
	for _, root := range []string{"/api", "/apis"} {
		var list discoveryv2.APIGroupDiscoveryList
		body, err := c.fetch(ctx, root, asDiscovery, maxRaw)
		if err == nil {
			err = json.Unmarshal(body, &list)
		}
		if err != nil {
			return nil, fmt.Errorf("discover the types of %s: %w", c.Server(), err)
		}
		if list.Kind != "APIGroupDiscoveryList" {
			return nil, fmt.Errorf("%s is not an API server of Kubernetes 1.27 or later", c.Server())
		}
		for _, group := range list.Items {
			d.addGroup(group)
		}
	}
	return d, nil
}

func (d *Discovery) addGroup(group discoveryv2.APIGroupDiscovery) {
	index := map[string]int{}
	for _, v := range group.Versions {
		if v.Freshness == discoveryv2.DiscoveryFreshnessStale {
			d.Stale = append(d.Stale, path.Join(group.Name, v.Version))
			continue
		}
		for _, r := range v.Resources {
			if i, known := index[r.Resource]; known {
				d.Resources[i].Versions = append(d.Resources[i].Versions, v.Version)
			} else if r.ResponseKind != nil && r.ResponseKind.Kind != "" {
				index[r.Resource] = len(d.Resources)
				d.Resources = append(d.Resources, Resource{kube.Type{
					Group: group.Name, Version: v.Version, Kind: r.ResponseKind.Kind, Resource: r.Resource,
					Namespaced: r.Scope == discoveryv2.ScopeNamespace, ShortNames: r.ShortNames,
				}, []string{v.Version}, r.Verbs})
			}
		}
	}
}

// Find returns a type by its plural name, and whether it is served.
func (d *Discovery) Find(group, resource string) (Resource, bool) {
	return d.findFirst(func(r Resource) bool { return r.Group == group && r.Resource == resource })
}

// FindKind returns a type by its kind, and whether it is served.
func (d *Discovery) FindKind(group, kind string) (Resource, bool) {
	return d.findFirst(func(r Resource) bool { return r.Group == group && r.Kind == kind })
}

func (d *Discovery) findFirst(match func(Resource) bool) (Resource, bool) {
	if i := slices.IndexFunc(d.Resources, match); i >= 0 {
		return d.Resources[i], true
	}
	return Resource{}, false
}
