package pumps

import (
	"regexp"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// foreignText is a part of an error's text from another broker or a library. AMQP carries only a reply
// code and a text, so these cases can't be told apart otherwise. MirrorMQ's servers use RabbitMQ's words.
type foreignText string

const (
	// A broker's reasons.
	textWrongUserID       foreignText = "user_id property"
	textTopicForbidden    foreignText = "access to topic"
	TextUnknownExchange   foreignText = "exchange type"
	TextOtherArguments    foreignText = "inequivalent arg"
	TextOtherDownstreamID foreignText = "arg '" + topology.DownstreamIDArgument
	textExclusiveUse      foreignText = "in exclusive use"
	textNoQueue           foreignText = "no queue"
	textNoStream          foreignText = "invalid arg '" + StreamOffset + "'"

	// amqp091-go keeps only the text of the errors that end a connection.
	textTimeout foreignText = "i/o timeout"
	textTLS     foreignText = "tls: "
)

var textUndecodable = foreignText(amqp091.ErrSyntax.Reason)

// textVhost is a part of a broker's reason for refusing a vhost.
func textVhost(name string) foreignText { return foreignText("vhost '" + name + "'") }

func (t foreignText) IsIn(reason string) bool { return strings.Contains(reason, string(t)) }

// localPort matches the port that an error of package net shows for this side of a connection.
var localPort = regexp.MustCompile(`:\d+->`)

// WithoutLocalPort returns a text that stays the same when an error repeats on another connection.
func WithoutLocalPort(err error) string { return localPort.ReplaceAllString(err.Error(), "->") }

var currentID = regexp.MustCompile(`current is .*\b([0-9a-f]{16})'$`)

// CurrentIDIn returns the cluster's id that the refusal of a declaration shows, or "". AMQP cuts a long text off
// before the id.
func CurrentIDIn(refusal *amqp091.Error) string {
	if match := currentID.FindStringSubmatch(refusal.Reason); match != nil {
		return match[1]
	}
	return ""
}
