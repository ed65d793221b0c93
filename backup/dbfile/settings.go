package dbfile

// Settings visits the elements of the buckets for leases, authentication, alarms and members. Key and value
// are valid until Close.
func (f *File) Settings(visit func(bucket string, key, value []byte)) error {
	return f.read("settings", func() error {
		for _, name := range besidesKeys {
			err := f.tree.walkNamed(name, func(key, value []byte) error {
				visit(name, key, value)
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}
