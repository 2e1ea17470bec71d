package topology

// LinkLevel is the format level from which the topology records the owners of parameters and the
// assignments of links. Below this level no link runs.
const LinkLevel = 3

// These are the kinds of links.
const (
	ShovelLink   = "shovel"
	ExchangeLink = "exchange" // a federated exchange
	QueueLink    = "queue"    // a federated queue
	MoveLink     = "move"
)

// These are the components of the parameters that define links.
const (
	ShovelComponent      = "shovel"
	UpstreamComponent    = "federation-upstream"
	UpstreamSetComponent = "federation-upstream-set"
	MoveComponent        = "move"
)

// LinkID identifies a link: a shovel, a federation link or a move.
type LinkID struct {
	Vhost string
	Kind  string
	// Name is the name of the shovel, the move, or the federated exchange or queue.
	Name string
	// Upstream is the upstream's name for a federation link, and "" for other kinds.
	Upstream string
}
