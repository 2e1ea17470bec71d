package apitypes

// Restored counts the objects that a restore created.
type Restored struct {
	Vhosts      int    `json:"vhosts"`
	Exchanges   int    `json:"exchanges"`
	Queues      int    `json:"queues"`
	Bindings    int    `json:"bindings"`
	Users       int    `json:"users"`
	Permissions int    `json:"permissions"`
	Messages    uint64 `json:"messages"`
	Bytes       uint64 `json:"bytes"`
	// Kept counts the objects that already existed unchanged.
	Kept int `json:"kept"`
}
