// Package oldbroker reads the broker that a migration takes over from. It is the only client of that
// broker's management API, and it writes the report of the step "look".
//
// A [Client] works in one of three ways:
//
//	AMQP and the management API   everything
//	AMQP alone                    the user supplies definitions or queue names; passive declares count
//	the management API alone      definitions and counts, but no messages
//
// The API differs between products and versions, so answers are read leniently: a missing field, or a
// field of an unexpected type, counts as unknown. But a list is never silently incomplete. A call that
// can't see all objects returns an error.
//
// RabbitMQ refreshes the counts in its API every 5 s by default. A decision that needs an exact count
// must use a passive declare.
//
// No error of this package holds a password.
package oldbroker
