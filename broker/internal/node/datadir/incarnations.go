package datadir

// peersFile, in the data directory, stores the other brokers' incarnations (the ids of their data
// directories) by name. Without this file, a broker that lost its data while this broker was down
// would be mistaken for a new broker.
const peersFile = "peers.json"

// ReadIncarnations returns the other brokers' stored incarnations, by name.
func ReadIncarnations(data Directory) (map[string]uint64, error) {
	incarnations := make(map[string]uint64)
	err := data.readJSON(peersFile, &incarnations)
	return incarnations, err
}

// WriteIncarnations durably replaces the stored incarnations.
func WriteIncarnations(data Directory, incarnations map[string]uint64) error {
	return data.writeJSON(peersFile, incarnations)
}
