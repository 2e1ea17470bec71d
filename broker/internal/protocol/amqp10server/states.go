package amqp10server

import "github.com/mirrormq/mirrormq/internal/wire/amqp10"

// isKnownState reports whether a delivery's state is absent, or one of section 3.4. The state of a transaction
// is not: if the broker ignored it, a message or an ack would take effect although its client rolls back.
func isKnownState(state amqp10.Value) bool {
	if state.Kind == amqp10.Null {
		return true
	}
	descriptor := state.Composite(new(amqp10.Fields))
	return amqp10.Received <= descriptor && descriptor <= amqp10.Modified
}

// checkTransfer refuses a transfer that needs transactions or link recovery.
func checkTransfer(f *amqp10.Fields) *fault {
	switch {
	case !isKnownState(f[transferState]):
		return faultf(ofLink, "not-implemented", "a transfer has an unknown state: transactions are not supported over AMQP 1.0")
	case f[transferResume].IsTrue():
		return faultf(ofLink, "not-implemented", "a transfer resumes a delivery, but link recovery is not supported")
	}
	return nil
}

// isTextOrNull reports whether the bytes of a value may be used as a name.
func isTextOrNull(v amqp10.Value) bool {
	_, isText := v.Text()
	return isText || v.Kind == amqp10.Null
}
