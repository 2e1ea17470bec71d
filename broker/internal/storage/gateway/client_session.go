package gateway

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// clientSession is a Client's copy of what the leader holds only in memory. It sends that state to each new leader.
// Its methods keep the parts in step with each other, and with the messages to the leader. They take no lock, and
// complete no request. Client.mu guards it.
//
// The methods for one job are in that job's file, such as client_submit.go.
type clientSession struct {
	config *Config
	link   leaderLink

	submissions submissionList
	calls       callTable
	consumers   consumerTable
	channels    channelTable

	epoch      uint32     // Pause.Epoch, which each pause raises, at the last greeting or successful check
	checkedAt  time.Time  // when the Client asked if its session survived a pause; zero if no check runs
	ownerships ownerships // tells which deliveries the channels still own after a pause
}

// init prepares a disconnected session. The callback sendHeld runs when the timer of held acks fires.
func (cs *clientSession) init(config *Config, connect func(leader string) sender, sendHeld func()) {
	cs.config = config
	cs.link.config, cs.link.connect, cs.link.held.onTimer = config, connect, sendHeld
	cs.submissions.firstSeq = 1
	cs.channels = make(channelTable)
}

// resume greets the leader, and sends the state without waiting for the answer. It drops the messages that were waiting
// to be sent, because that state replaces them.
func (cs *clientSession) resume() {
	if !cs.link.open() {
		return
	}
	cs.checkedAt = time.Time{}
	cs.epoch = cs.config.Pause.Epoch() // Read the epoch before reporting the unacked messages.
	cs.link.greet()

	report := newChannelReport(cs.channels, &cs.link)
	report.sendConsumers(&cs.consumers, cs.calls.attachCalls())
	report.sendChannels()
	for _, s := range cs.submissions.unconfirmed {
		if s != nil {
			s.resubmitted = true
			m := s.message(cs.config.Clock)
			m.Settlements = cs.channels.withoutRedelivered(m.Settlements)
			cs.link.send(m)
		}
	}
	// Rejections must precede the end of the report, or their dead letters could be lost. Once the session has resumed,
	// the leader may delete their queue: another broker's request may be waiting, or an auto-delete queue may have lost
	// its last consumer.
	rejections, otherCalls := cs.calls.toRepeat()
	for _, w := range rejections {
		cs.link.sendMessage(w.message())
	}
	// After a pause of this process, a leader must say which deliveries the channels still own.
	cs.link.send(groupmsg.Resumed{Greeting: cs.link.greetings, WasPaused: !cs.ownerships.known(cs.epoch)})
	for _, w := range otherCalls {
		cs.link.sendMessage(w.message())
	}
}

// takeNeedlessCalls removes and returns the calls that detach a consumer or close a channel, if the leader is
// unreachable. It also takes the pending attaches of those consumers. No leader needs these calls, because the session
// resumes without those consumers and channels. The caller must answer each call with success.
func (cs *clientSession) takeNeedlessCalls() (taken []*call) {
	if cs.link.state != disconnected {
		return nil
	}
	for _, n := range cs.calls.order {
		pending := cs.calls.all[n]
		if pending == nil {
			continue
		}
		switch pending.request.(type) {
		case groupmsg.Detach, groupmsg.TimeOut:
			cs.calls.remove(n)
			id := pending.subject.Consumer
			taken = append(taken, cs.calls.takeAttach(cs.consumers.all[id])...)
			cs.consumers.forget(id) // Otherwise resuming the session would attach the consumer again.
			taken = append(taken, pending)
		case groupmsg.Close:
			cs.calls.remove(n)
			taken = append(taken, pending)
		}
	}
	return taken
}
