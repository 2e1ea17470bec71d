package datadir

// provedFile, in the data directory, lists the members that have proved the cluster secret on external NATS.
const provedFile = "proved.json"

// ReadProved returns the names of the members that have proved the secret.
func ReadProved(data Directory) (names []string, err error) {
	err = data.readJSON(provedFile, &names)
	return names, err
}

// WriteProved durably replaces those names.
func WriteProved(data Directory, names []string) error { return data.writeJSON(provedFile, names) }
