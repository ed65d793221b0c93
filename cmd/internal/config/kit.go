package config

// CAKeysChosen reports whether kit.ca_keys is set, to either value.
func (cl *Cluster) CAKeysChosen() bool {
	return cl.config != nil && cl.config.given(cl.at+".kit.ca_keys")
}

// HealingChosen reports whether heal.enabled is set, to either value.
func (cl *Cluster) HealingChosen() bool {
	return cl.config != nil && cl.config.given(cl.at+".heal.enabled")
}

// NamesEndpoints reports whether the endpoints are more than a default.
func (cl *Cluster) NamesEndpoints() bool { return cl.config.given(cl.at + ".endpoints") }
