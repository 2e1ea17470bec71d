package apitypes

// DryRun says what a change would remove, and which rights it could widen. It is a MirrorMQ extension.
type DryRun struct {
	Losses    []Loss        `json:"losses"`            // sorted by vhost and queue
	Exchanges []QueueName   `json:"exchanges_deleted"` // with the auto-delete ones that lose their last binding
	Rights    []RightChange `json:"rights"`
	Import    *Imported     `json:"import,omitempty"`
	Move      *MoveForecast `json:"move,omitempty"`
}

// NewDryRun returns the dry run of a harmless change. Its lists are not null in JSON.
func NewDryRun() DryRun {
	return DryRun{Losses: []Loss{}, Exchanges: []QueueName{}, Rights: []RightChange{}}
}

// Loss counts the messages that one queue would lose for one cause.
type Loss struct {
	Vhost string `json:"vhost"`
	Queue string `json:"queue,omitempty"`
	// Exchange replaces Queue for the delayed messages that an exchange holds.
	Exchange string `json:"exchange,omitempty"`
	Cause    string `json:"cause"`

	Messages  uint64 `json:"messages"`  // all that the cause can hit
	Discarded uint64 `json:"discarded"` // the change removes these at once
	Later     uint64 `json:"later"`     // these follow, unless consumers take them first

	DeadLetters bool  `json:"dead_letters"`      // a dead-letter exchange leads the messages to a queue
	Estimated   bool  `json:"estimated"`         // the messages were not examined one by one
	Unknown     bool  `json:"unknown"`           // the broker can't count the loss, so the numbers may be too low
	Expires     int64 `json:"expires,omitempty"` // for LossExpires: the time without use, in ms
}

// The causes of a loss.
const (
	LossDeleted       = "deleted" // is listed even for an empty queue, like LossExpires
	LossPurged        = "purged"
	LossLengthLimit   = "length_limit" // max-length or max-length-bytes
	LossRetention     = "retention"    // a stream's max-length-bytes or max-age
	LossExpires       = "expires"      // the queue has no consumer, and is deleted if nothing uses it
	LossDeliveryLimit = "delivery_limit"
	LossAtMostOnce    = "at_most_once" // the queue gives up the dead letters that wait for their target
	LossDuplicates    = "duplicates"   // the target of a move drops the messages whose keys it knows
)

// RightChange is a change that may let an existing user do more, or that replaces the user's password.
type RightChange struct {
	Kind     string `json:"kind"` // "password", "tags", "permission" or "topic_permission"
	User     string `json:"user"`
	Vhost    string `json:"vhost,omitempty"`
	Exchange string `json:"exchange,omitempty"`
	// Before and After hold the tags or the patterns. Each is nil for a password, or if there is no such permission.
	Before map[string]string `json:"before"`
	After  map[string]string `json:"after"`
}

// MoveForecast says what a move of messages would do. The first four fields are as in MoveProgress.
type MoveForecast struct {
	Moved        int         `json:"moved"`
	WithoutQueue int         `json:"without_queue"`
	Refused      int         `json:"refused"`
	Full         []FullQueue `json:"full,omitempty"`
	Estimated    bool        `json:"estimated"` // a target's room depends on its consumers, or on the sizes of its messages
	Partial      bool        `json:"partial"`   // the counts cover only the first messages of a long queue
}
