package amqp

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// maxReplyText is the maximum length of a short string, and so of the text in connection.close and
// channel.close.
const maxReplyText = 255

// Error is a protocol error, as sent in connection.close or channel.close. Each reply code has a
// constructor: NotFound, PreconditionFailed and so on.
type Error struct {
	Code uint16
	// Kind names the cause, if Code does not. It is not sent.
	Kind Kind
	// Text begins with the code's name, as RabbitMQ's texts do:
	// "NOT_FOUND - no queue 'q' in vhost '/'". Invariant: at most 255 bytes.
	Text string
	// Class and Method identify the method that caused the error. They are 0 if no method did.
	Class, Method uint16
	// Connection is true if the error closes the whole connection, and false if the error closes only
	// a channel. On channel 0, every error closes the connection, so use OnConnection there.
	Connection bool
	// Temporary is true if the same request may succeed later, although Code says otherwise. It is not sent.
	Temporary bool
}

// AsAccessRefused returns the error 403 with the same reason.
func (e *Error) AsAccessRefused() *Error {
	refusal := AccessRefused("%s", e.Reason())
	refusal.Kind = e.Kind
	refusal.Temporary = e.Temporary
	return refusal
}

// Reason returns the text without the code's name: "no queue 'q' in vhost '/'".
func (e *Error) Reason() string { return strings.TrimPrefix(e.Text, ReplyName(e.Code)+" - ") }

// Error returns the code and the text.
func (e *Error) Error() string { return fmt.Sprintf("%d %s", e.Code, e.Text) }

// At returns a copy of e that records which method caused the error.
func (e *Error) At(id MethodID) *Error {
	c := *e
	c.Class, c.Method = id.Class(), id.Method()
	return &c
}

// OnConnection returns a copy of e that closes the connection. Use it for errors on channel 0. For
// example, a refused login must close the connection, but its code 403 normally closes only a channel.
func (e *Error) OnConnection() *Error {
	c := *e
	c.Connection = true
	return &c
}

// ConnectionClose returns the method that reports e on channel 0.
func (e *Error) ConnectionClose() *ConnectionClose {
	return &ConnectionClose{ReplyCode: e.Code, ReplyText: e.Text, ClassID: e.Class, MethodID: e.Method}
}

// ChannelClose returns the method that reports e on its channel.
func (e *Error) ChannelClose() *ChannelClose {
	return &ChannelClose{ReplyCode: e.Code, ReplyText: e.Text, ClassID: e.Class, MethodID: e.Method}
}

func newError(code uint16, hard bool, format string, args ...any) *Error {
	text := ReplyName(code) + " - " + fmt.Sprintf(format, args...)
	return &Error{Code: code, Text: truncateText(text), Connection: hard}
}

// truncateText shortens s to fit an AMQP short string. If s is too long, the function keeps at most
// 252 bytes and appends "...", as RabbitMQ does (rabbit_binary_generator:map_exception). It never
// splits a rune.
func truncateText(s string) string {
	if len(s) <= maxReplyText {
		return s
	}
	cut := maxReplyText - len("...")
	// Invalid UTF-8 may have no rune boundary, so look back at most utf8.UTFMax bytes.
	for back := 0; back < utf8.UTFMax && cut > 0; back++ {
		if utf8.RuneStart(s[cut]) {
			return s[:cut] + "..."
		}
		cut--
	}
	return s[:maxReplyText-len("...")] + "..."
}
