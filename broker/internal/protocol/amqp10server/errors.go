package amqp10server

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// scope says what an error ends.
type scope uint8

const (
	ofLink scope = iota
	ofSession
	ofConnection
)

// maxDescription keeps a frame with an error within the 512 bytes that every client accepts.
const maxDescription = 350

// fault is an error of section 2.8.14.
type fault struct {
	scope                  scope
	condition, description string
	info                   []byte // an encoded map, or nil
}

func (f *fault) Error() string { return f.condition + ": " + f.description }

func faultf(ends scope, condition, format string, args ...any) *fault {
	description := fmt.Sprintf(format, args...)
	return &fault{scope: ends, condition: "amqp:" + condition, description: strings.ToValidUTF8(description[:min(len(description), maxDescription)], "?")}
}

// encoded returns the error as a field, or nil for a nil fault.
func (f *fault) encoded() []byte {
	if f == nil {
		return nil
	}
	b := amqp10.NewComposite(nil, amqp10.Error).Symbol(f.condition).Text(f.description)
	if f.info != nil {
		b = b.Encoded(f.info)
	}
	return b.End()
}

// faultOf translates an error of package messaging.
func faultOf(e *amqp.Error) *fault {
	ends, condition := ofLink, "internal-error"
	reason := e.Reason()
	switch e.Code {
	case amqp.CodeNotFound:
		condition = "not-found"
	case amqp.CodeResourceLocked:
		condition = "resource-locked"
	case amqp.CodePreconditionFailed:
		condition = "precondition-failed"
		switch e.Kind {
		case amqp.KindWrongUserID:
			condition = "unauthorized-access"
		case amqp.KindLimitReached:
			condition = "resource-limit-exceeded"
		}
	case amqp.CodeAccessRefused:
		condition = "unauthorized-access"
		if e.Kind != amqp.KindInternalExchange {
			ends = ofSession
		}
	case amqp.CodeNotAllowed:
		condition = "not-allowed"
	case amqp.CodeResourceError: // The broker lacks memory, and even a refused link would take some.
		ends = ofConnection
		condition = "resource-limit-exceeded"
	case amqp.CodeNotImplemented:
		condition = "not-implemented"
	case amqp.CodeConnectionForced, amqp.CodeInternalError:
		if e.Kind != amqp.KindStreamDamaged { // A new connection would meet the same damage.
			return forced("%s", reason)
		}
	}
	return faultf(ends, condition, "%s", reason)
}

// explain returns the fault for any error.
func (c *connection) explain(err error) *fault {
	if f, is := errors.AsType[*fault](err); is {
		return f
	}
	if e := c.Explain("AMQP 1.0", err); e != nil {
		return faultOf(e)
	}
	return faultf(ofConnection, "connection:forced", "the client has left")
}

// hasCode reports whether err is an error of package messaging with the reply code.
func hasCode(err error, code uint16) bool {
	e, is := errors.AsType[*amqp.Error](err)
	return is && e.Code == code
}
