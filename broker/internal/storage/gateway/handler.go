package gateway

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Handler manages consumers and their unsettled deliveries for a Server. All methods are called on
// the group's loop.
type Handler interface {
	// Serve handles a message of a session.
	Serve(*Session, groupmsg.Message)
	// NoteSettled finds the messages that a submission settles, and removes them from their channels. It
	// is called before the loop gets the submission. It reports whether AwaitRequeued must follow.
	NoteSettled(*Session, *groupmsg.Submit) (awaitsRequeue bool)
	// AwaitRequeued pauses the consumers whose messages are requeued by a submission, until the
	// requeue is applied. It is called once the loop has the submission.
	AwaitRequeued(*groupmsg.Submit)
	// MayRefuse reports whether an op of a submission could fail, for example because its queue is gone or has a limit.
	MayRefuse(ops []byte) bool

	// Suspend stops deliveries to a session. The session keeps its unacked messages.
	Suspend(*Session)
	// BeginResume gives a new session the state of an earlier session of the same Client. Until
	// FinishResume, the new session stays suspended and reports its consumers and unacked messages.
	BeginResume(s, earlier *Session)
	// FinishResume is called when the session has reported its state and its resubmissions are
	// applied. Any unsettled delivery that the session did not report was lost in transit.
	FinishResume(*Session)
	// Release requeues a dismissed session's messages and detaches its consumers.
	Release(*Session)

	// AllSessionsKnown reports whether every session that got deliveries from an earlier leader has
	// resumed.
	AllSessionsKnown() bool
	// MayBeReassigned reports whether an earlier leader may have dismissed a session and delivered
	// its messages to other consumers.
	MayBeReassigned(entry.SessionID) bool
	// PrepareDispatch is called once the Server has stopped waiting for sessions. It submits the ops
	// that must precede the first delivery, and reports whether they are committed.
	PrepareDispatch() bool
}

// NoHandler is the Handler of a group without consumers.
type NoHandler struct{}

func (NoHandler) Serve(*Session, groupmsg.Message)            {}
func (NoHandler) NoteSettled(*Session, *groupmsg.Submit) bool { return false }
func (NoHandler) AwaitRequeued(*groupmsg.Submit)              {}
func (NoHandler) MayRefuse([]byte) bool                       { return false }
func (NoHandler) Suspend(*Session)                            {}
func (NoHandler) BeginResume(*Session, *Session)              {}
func (NoHandler) FinishResume(*Session)                       {}
func (NoHandler) Release(*Session)                            {}
func (NoHandler) AllSessionsKnown() bool                      { return true }
func (NoHandler) MayBeReassigned(entry.SessionID) bool        { return false }
func (NoHandler) PrepareDispatch() bool                       { return true }
