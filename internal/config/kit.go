package config

// CAKeysChosen reports whether kit.ca_keys is set, to either value.
func (cl *Cluster) CAKeysChosen() bool {
	return cl.config != nil && cl.config.given(cl.at+".kit.ca_keys")
}
