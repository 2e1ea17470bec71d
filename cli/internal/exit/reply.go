package exit

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
)

// Reply is an error that a broker has sent over AMQP. Commands read its fields, never its text.
type Reply struct {
	Code int // AMQP's reply code
	Kind client.Kind
	text string

	// The fields below are "" unless the text of this kind names them.
	Name      string // a missing queue or exchange, or a stream that refuses a request
	Vhost     string // the vhost of Name, or of a missing permission
	User      string // a user that lacks a permission for a queue or an exchange
	Argument  string // an argument that is invalid, or that differs from the existing one
	Current   string // the existing value of Argument
	IsUnset   bool   // the existing queue or exchange lacks Argument
	ValueType string // AMQP's type of a value that should be a number, such as "longstr"
	QueueType string // the type of a queue that does not take an argument, such as "classic"
	Method    string // a request that a stream refuses, such as "basic.get"
}

func (r Reply) Error() string { return r.text }

// ReplyOf returns the broker's reply in err, also after Classify. It returns the zero Reply if there is none.
func ReplyOf(err error) Reply {
	if reply, is := errors.AsType[Reply](err); is {
		return reply
	}
	sent, is := errors.AsType[*amqp091.Error](err)
	if !is {
		return Reply{}
	}
	reply := Reply{Code: sent.Code, Kind: client.KindOf(sent), text: strings.TrimSpace(sent.Reason)}
	reply.readDetails()
	return reply
}

// classifyReply finds the exit code and the hint for an AMQP exception, which err is or wraps.
func classifyReply(sent *amqp091.Error, err error) *Error {
	reply := ReplyOf(sent)
	f := &Error{Code: Failure, Err: err, Hint: reply.hint()}
	if sent.Server || sent.Code != 0 {
		f.Err = reply
	}
	switch sent.Code {
	case amqp091.NotFound:
		f.Code = NotFound
	case amqp091.AccessRefused, amqp091.PreconditionFailed, amqp091.NotAllowed:
		f.Code = Refused
	case amqp091.ResourceLocked:
		f.Code = Refused
		f.Hint = "the queue is exclusive to another connection; it goes away with that connection"
	case amqp091.ConnectionForced:
		f.Code = Connect
		f.Hint = "the broker is shutting down, or an operator closed this connection; try again"
	case amqp091.ChannelError, amqp091.FrameError, amqp091.InternalError:
		if errors.Is(err, amqp091.ErrClosed) {
			f.Code = Connect
			f.Err = errors.New("the connection is closed")
		}
	}
	return f
}

// hint says what the user can do about the reply, or is "".
func (r Reply) hint() string {
	switch {
	case r.Kind != client.KindIsStream && ui.BlanksAround(r.Name) != "":
		return ui.BlanksAround(r.Name)
	case r.Kind == client.KindNoQueue && r.Name != "":
		return "see mirrormq queue list, or create it: " + ui.CommandLine("queue declare", r.Vhost, []string{r.Name})
	case r.Kind == client.KindNoExchange && r.Name != "":
		return "see mirrormq exchange list, or create it with the type that you need: " +
			ui.CommandLine("exchange declare", r.Vhost, []string{r.Name}, "--type", "topic")
	case r.Kind == client.KindNoPermission && r.User != "":
		return PermitHint(r.User, r.Vhost)
	case r.Kind == client.KindLimitReached && r.Code == amqp091.NotAllowed:
		return LimitHint
	case r.Kind == client.KindInequivalent:
		return "it exists with other properties: declare it with the same ones, or delete it first"
	case r.Kind == client.KindInvalidArgument && r.ValueType == "longstr":
		return "NAME=5 is a string; write NAME:=5 for a number"
	case r.Kind == client.KindInvalidArgument && r.Argument == "x-queue-type":
		return "--type is classic, quorum or stream"
	case r.Kind == client.KindUnknownExchangeType:
		return "--type is direct, fanout, topic or headers"
	case r.Kind == client.KindWrongQueueType && r.QueueType == "classic":
		return "only quorum queues take this argument: add --type quorum"
	case r.Kind == client.KindIsStream && r.Method == "basic.get":
		return "read a stream with: " + ui.CommandLine("consume", r.Vhost, []string{cmp.Or(r.Name, "STREAM")}, "--offset", "first")
	case r.Kind == client.KindIsStream && r.Method == "queue.purge":
		pattern := "^" + regexp.QuoteMeta(cmp.Or(r.Name, "STREAM")) + "$"
		return "delete the stream, or limit it: " + ui.CommandLine("policy set", r.Vhost, []string{"NAME", pattern}, "--max-age", "7D")
	}
	return ""
}

// PermitHint returns the hint for a user that lacks a permission in a vhost.
func PermitHint(user, vhost string) string {
	return "an administrator can grant it: " + ui.CommandLine("user permit", "", []string{user}, "--vhost", vhost) +
		" (see its --help for narrower rights)"
}

// LimitHint is the hint for a connection or a channel that a limit refuses.
const LimitHint = "close a connection, or ask an administrator to raise the limit"
