package elect

// ActionKind is the type of an Action.
type ActionKind uint8

// The actions that an Elector requests.
const (
	// Send sends Action.Message to the broker Action.To, as a datagram on the link that carries the
	// leaders' heartbeats (beats). The datagram may get lost.
	Send ActionKind = iota + 1
	// ForgetLeader calls raft's ForgetLeader. Without that call, this mirror's raft still counts on its
	// old leader, and so ignores vote requests.
	ForgetLeader
	// Campaign calls raft's Campaign. If Term is not 0, the election must be for exactly that term.
	// So if raft's term is below Term-1, the group's owner first raises it to Term-1 (replicate's
	// RaiseTerm). If raft's term is already Term or higher, the owner does nothing.
	Campaign
	// TransferLeader calls raft's TransferLeader, with the broker Action.To as the new leader.
	TransferLeader
	// Fence makes this member permanently refuse leaders whose term is below Action.Term (see Fence in
	// package replicate). Once that refusal is durable, LocalState.Fence reports Action.Term.
	Fence
	// Promoted reports that a member became the leader. The owner adds Action.Promotion to a History,
	// and also logs and counts the promotion.
	Promoted
)

var actionNames = [...]string{"nothing", "send", "forget", "campaign", "transfer", "fence", "promoted"}

// String returns the kind's name.
func (k ActionKind) String() string {
	if int(k) < len(actionNames) {
		return actionNames[k]
	}
	return "unknown"
}

// Action is a request from an Elector to the group's owner. The owner performs actions in order,
// before it passes another message to raft.
type Action struct {
	Kind ActionKind
	// To is the target broker of a Send or TransferLeader.
	To string
	// Term is set for Fence and Campaign.
	Term uint64
	// Message is set for Send.
	Message Message
	// Promotion is set for Promoted, and nil otherwise.
	Promotion *Promotion
}

func (e *Elector) act(a Action) { e.actions = append(e.actions, a) }

func (e *Elector) send(to string, m Message) {
	m.Group = e.config.Group
	e.act(Action{Kind: Send, To: to, Message: m})
}

// broadcast sends m to every other voter, even to a voter that seems dead: the voter may be
// running again before the backbone notices.
func (e *Elector) broadcast(m Message) {
	for i := range e.voters {
		if i != e.self {
			e.send(e.voters[i].name, m)
		}
	}
}
