package config

import "etcd-steward/internal/address"

// lowerSchemes gives the URLs of all sources the one spelling that later comparisons expect.
func (c *Config) lowerSchemes() {
	urls := []*string{&c.Store, &c.S3.Endpoint}
	for i := range c.Copies {
		urls = append(urls, &c.Copies[i].Store, &c.Copies[i].S3.Endpoint)
	}
	for _, cl := range c.Clusters {
		for i := range cl.Endpoints {
			urls = append(urls, &cl.Endpoints[i])
		}
	}
	for _, u := range urls {
		*u = address.LowerSchemes(*u)
	}
}
