package figures

// Protocol holds the counts of the clients of one protocol.
type Protocol struct {
	Counters
	Published
	Consumers, Publishers int
	Errors                map[uint16]uint64 // the errors that the stream protocol has sent, by code
}
