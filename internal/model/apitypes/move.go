package apitypes

import "time"

// Move is a job that moves messages. The cluster runs it as a link. It is a MirrorMQ extension.
type Move struct {
	Vhost string `json:"vhost"`
	Name  string `json:"name"`
	Queue string `json:"queue"`           // the source
	To    string `json:"to,omitempty"`    // "" if each message returns to the queue that dead-lettered it
	Match string `json:"match,omitempty"` // the text that selects the messages
	Owner string `json:"owner"`           // the user whose rights the move has; "" if that user was deleted
	State string `json:"state"`
	MoveProgress
}

// MoveProgress holds the fields of a Move that change.
type MoveProgress struct {
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended,omitzero"`

	Moved        int `json:"moved"`
	WithoutQueue int `json:"without_queue"` // not moved: no target queue
	Refused      int `json:"refused"`       // not moved: the target queue is full
	// Full lists the targets that have refused messages.
	Full []FullQueue `json:"full,omitempty"`
	// Interrupted is set if the move had to repeat a batch. The result of the first attempt may have
	// been lost, so the counts may be too low.
	Interrupted bool `json:"interrupted,omitempty"`

	Waiting   string `json:"waiting,omitempty"`    // why the move makes no progress at present
	StoppedBy string `json:"stopped_by,omitempty"` // the user who stopped the move
	Error     string `json:"error,omitempty"`      // why the move failed
	// ErrorStatus is the HTTP status that stands for Error: 400, 401, 404 or 409.
	ErrorStatus int `json:"error_status,omitempty"`
}

// FullQueue is a target of a move that has no room for its next message.
type FullQueue struct {
	Queue string `json:"queue"`
	Limit string `json:"limit"` // such as "max-length 100"
}

// The states of a move. A move in one of the last three has ended.
const (
	MoveRunning  = "running"
	MoveStopping = "stopping" // the move ends after its current batch
	MoveFinished = "finished"
	MoveStopped  = "stopped"
	MoveFailed   = "failed"
)

// HasEnded reports whether the move has finished, was stopped or has failed.
func (p *MoveProgress) HasEnded() bool { return !p.Ended.IsZero() }

// MoveRequest is the body of a request that starts a move, or that moves one batch. Ids are strings. To and Match
// are as in Move, and IDs selects messages by id. After, Until and Full continue from the previous batch: they are
// the fields Next, Until and Full of its result, Moved.
type MoveRequest struct {
	Queue string   `json:"queue,omitempty"` // the source; only in a request that starts a move
	To    string   `json:"to,omitempty"`
	IDs   []string `json:"ids,omitempty"`
	Match string   `json:"match,omitempty"`
	After string   `json:"after,omitempty"`
	Until string   `json:"until,omitempty"`
	// QueueTag is optional. If it differs from Browsed.QueueTag now, the ids mean other messages, and the request fails.
	QueueTag string `json:"queue_tag,omitempty"`
	// Full lists the targets that get no more messages, so that no message overtakes a refused one.
	Full []FullQueue `json:"full,omitempty"`
}
