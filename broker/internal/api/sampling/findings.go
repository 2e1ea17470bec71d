package sampling

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// maxShownCases limits the cases that a response lists for each reason.
const maxShownCases = 20

// advice holds the reasons, most urgent first, and tells the operator what to do about each.
var advice = []apitypes.Attention{
	{
		Reason: apitypes.ReasonUnavailable,
		Advice: "Start or reconnect the queue's brokers. A queue needs a majority of its replicas. " +
			"If those are lost for good, run mirrormq recover, which first shows what may be missing.",
	},
	{
		Reason: apitypes.ReasonDamaged,
		Advice: "Check the disk. If messages are lost, publish them again, or restore them from a backup. Deleting the named file ends this notice.",
	},
	{
		Reason: apitypes.ReasonWaitsForRoom,
		Advice: "The messages stay here until then.", // It follows the sentences from shortageAdvice.
	},
	{
		Reason: apitypes.ReasonDiscarding,
		Advice: "These messages are gone. A dead-letter exchange that leads to a queue with room keeps the next ones.",
	},
	{
		Reason: apitypes.ReasonReaderBehind,
		Advice: "Start or speed up the reader, or raise the stream's retention. If the reader is gone for good, delete its stored offset.",
	},
	{
		Reason: apitypes.ReasonBrokenExchange,
		Advice: "Declare the exchange and bind a queue to it, or correct the name. Until then, dead letters are discarded, or wait with at-least-once.",
	},
	{
		Reason: apitypes.ReasonNotMirrored,
		Advice: apitypes.NotMirroredAdvice,
	},
	{
		Reason: apitypes.ReasonPaused,
		Advice: apitypes.PausedAdvice,
	},
	{
		Reason: apitypes.ReasonNearLimit,
		Advice: "Add consumers, or raise the limit with mirrormq queue set. A full queue drops or refuses messages.",
	},
	{
		Reason: apitypes.ReasonUnroutable,
		Advice: "Bind or declare a queue for this key, or correct the publisher. An alternate exchange would keep such messages.",
	},
	{
		Reason: apitypes.ReasonStuckConsumers,
		Advice: "Check that the program runs and acknowledges. Closing its connection requeues the messages; " +
			"a consumer timeout does that for you.",
	},
	{
		Reason: apitypes.ReasonRedeliveryLoop,
		Advice: "Look for the error in the consumer's log. A delivery limit with a dead-letter exchange sets such messages aside.",
	},
	{
		Reason: apitypes.ReasonGrowing,
		Advice: "Add consumers, raise their prefetch, or slow the publishers.",
	},
	{
		Reason: apitypes.ReasonNoConsumers,
		Advice: "Start a consumer. If nobody needs the messages, purge or delete the queue.",
	},
	{
		Reason: apitypes.ReasonOldMessages,
		Advice: "Look at the first messages, and add consumers. A message TTL removes outdated messages.",
	},
}

// retryAdvice replaces the advice to purge messages or let them expire, if a queue receives dead letters.
const retryAdvice = "Fix the cause of the dead letters, then retry them on the page or with mirrormq retry. Other messages need consumers."

// shortageAdvice returns a sentence for each thing that the queues of the cases wait for.
func shortageAdvice(cases []apitypes.Case) (text string) {
	lacks := func(s figures.Shortage) bool {
		return slices.ContainsFunc(cases, func(c apitypes.Case) bool { return c.Cause == s.String() })
	}
	if lacks(figures.LacksMemory) || lacks(figures.LacksDisk) {
		text += "Consume or purge a large queue, or give the brokers more room. "
	}
	if lacks(figures.LacksTargetRoom) {
		text += "Consume the full dead-letter queue, or raise its limit. "
	}
	if lacks(figures.LacksTarget) {
		text += "Give the queue a dead-letter exchange that leads to a queue. "
	}
	return text
}

// findings collects cases by reason. It has the order of advice.
type findings []apitypes.Attention

func newFindings() findings { return slices.Clone(advice) }

// add counts a case, and keeps it if it is among those with the most messages.
func (f findings) add(reason string, c apitypes.Case) {
	a := &f[slices.IndexFunc(f, func(a apitypes.Attention) bool { return a.Reason == reason })]
	a.Count++
	if c.DeadLetters && (reason == apitypes.ReasonNoConsumers || reason == apitypes.ReasonOldMessages) {
		a.Advice = retryAdvice
	}
	if len(a.Cases) == maxShownCases && compareCases(c, a.Cases[maxShownCases-1]) >= 0 {
		return
	}
	at, _ := slices.BinarySearchFunc(a.Cases, c, compareCases)
	a.Cases = slices.Insert(a.Cases, at, c)
	a.Cases = a.Cases[:min(len(a.Cases), maxShownCases)]
}

func compareCases(a, b apitypes.Case) int {
	if order := cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Queue, b.Queue)); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(b.Age, a.Age), cmp.Compare(a.ConsumerTag, b.ConsumerTag), cmp.Compare(a.Broker, b.Broker))
}

// addQueue adds the cases of one queue.
func (f findings) addQueue(name apitypes.QueueName, q *queueSample, clients *clientCases) {
	for bit, reason := range attentionNames {
		if q.needs&(1<<bit) == 0 {
			continue
		}
		switch attention(1 << bit) {
		case stuckConsumers:
			for _, c := range clients.stuck[name] {
				f.add(reason, c)
			}
		case readerBehind:
			for _, c := range clients.readers[name] {
				f.add(reason, c)
			}
		case redeliveryLoop:
			f.add(reason, clients.loops[name])
		case discarding:
			cause := q.discards.cause.String()
			f.add(reason, apitypes.Case{Vhost: name.Vhost, Queue: name.Name, Messages: q.discards.recent, Cause: cause})
		case waitsForRoom:
			f.add(reason, apitypes.Case{Vhost: name.Vhost, Queue: name.Name, Messages: q.messages(), Cause: q.waitsFor.String()})
		case brokenExchange:
			f.add(reason, *q.brokenExchange)
		default:
			f.add(reason, apitypes.Case{Vhost: name.Vhost, Queue: name.Name, Messages: q.messages(), DeadLetters: q.getsDeadLetters})
		}
	}
}

// withCases returns the reasons that have cases. The result is never nil.
func (f findings) withCases() []apitypes.Attention {
	for i, a := range f {
		if a.Reason == apitypes.ReasonWaitsForRoom {
			f[i].Advice = shortageAdvice(a.Cases) + a.Advice
		}
	}
	return slices.DeleteFunc(f, func(a apitypes.Attention) bool { return a.Count == 0 })
}

// Attention returns the findings of the last round in the given vhosts. It takes O(queues) time.
func (s *Sampler) Attention(vhosts map[string]bool) []apitypes.Attention {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := newFindings()
	for name, q := range s.mu.queues {
		if q.after.needs != 0 && vhosts[name.Vhost] {
			f.addQueue(name, &q.after, &s.mu.cases)
		}
	}
	for _, c := range s.mu.cases.damaged {
		if vhosts[c.Vhost] || c.Vhost == "" { // Damage without a vhost may have hit any queue.
			f.add(apitypes.ReasonDamaged, c)
		}
	}
	for name, c := range s.mu.cases.unroutable {
		if vhosts[name.Vhost] {
			f.add(apitypes.ReasonUnroutable, c)
		}
	}
	return f.withCases()
}

// OtherClusterAttention returns the finding for the brokers that belong to another cluster, or nil if none does.
func OtherClusterAttention(brokers []apitypes.Broker) []apitypes.Attention {
	a := apitypes.Attention{
		Reason: apitypes.ReasonOtherCluster,
		Advice: "Choose the cluster to keep. Back up the other one's messages, and then empty its data directories.",
	}
	for _, b := range brokers {
		if b.OtherCluster {
			a.Cases = append(a.Cases, apitypes.Case{Broker: b.Name})
			a.Count++
		}
	}
	if a.Count == 0 {
		return nil
	}
	return []apitypes.Attention{a}
}

// ClockAttention returns a finding for the brokers whose wall clocks differ from the others', or nil if there is none.
func ClockAttention(brokers []apitypes.Broker) []apitypes.Attention {
	a := apitypes.Attention{
		Reason: apitypes.ReasonWrongClock,
		Advice: "Set its clock by NTP. No message ends early because of one wrong clock, but that broker may refuse valid certificates and tokens.",
	}
	for _, b := range brokers {
		if b.ClockAhead != 0 {
			a.Cases = append(a.Cases, apitypes.Case{Broker: b.Name, ClockAhead: b.ClockAhead})
			a.Count++
		}
	}
	if a.Count == 0 {
		return nil
	}
	return []apitypes.Attention{a}
}

// HealthAttention returns a finding for the stalled brokers, and one for the sick ones, unless it would be empty. The
// reasons are the names of those states. A recovering broker counts as sick, because it still leads nothing.
func HealthAttention(brokers []apitypes.Broker) []apitypes.Attention {
	const remedies = `See "A broker is sick or stalled" under "Troubleshooting" in the manual.`
	f := findings{
		{Reason: string(apitypes.Stalled), Advice: "It is not ready for clients. Repair its disk or its network, and it returns by itself. " + remedies},
		{Reason: string(apitypes.Sick), Advice: "It hands its groups over until it has stayed well. Check its disk, network and processor. " + remedies},
	}
	for _, b := range brokers {
		if b.Health == nil {
			continue
		}
		reason := apitypes.Sick
		if b.Health.State == apitypes.Stalled {
			reason = apitypes.Stalled
		}
		f.add(string(reason), apitypes.Case{Broker: b.Name, Cause: string(b.Health.Cause)})
	}
	return f.withCases()
}

// ZoneAttention returns the finding for the given risks, or nil if there are none.
func ZoneAttention(risks []apitypes.ZoneRisk) []apitypes.Attention {
	if len(risks) == 0 {
		return nil
	}
	a := apitypes.Attention{Reason: apitypes.ReasonZoneRisk, Advice: apitypes.ZoneAdvice, Count: len(risks)}
	for _, risk := range risks[:min(len(risks), maxShownCases)] {
		a.Cases = append(a.Cases, apitypes.Case{Zone: risk.Zone, Groups: risk.Groups})
	}
	return []apitypes.Attention{a}
}

// QueueAttention returns the findings of the last round for one queue.
func (s *Sampler) QueueAttention(name apitypes.QueueName) []apitypes.Attention {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := newFindings()
	if q := s.mu.queues[name]; q != nil {
		f.addQueue(name, &q.after, &s.mu.cases)
	}
	for _, c := range s.mu.cases.damaged {
		if c.Vhost == name.Vhost && c.Queue == name.Name {
			f.add(apitypes.ReasonDamaged, c)
		}
	}
	return f.withCases()
}

// DamageOf returns the messages in a stream's gaps, as of the last round. It also reports whether the queue may have
// lost messages that nobody has counted.
func (s *Sampler) DamageOf(name apitypes.QueueName) (inGaps uint64, hasUncounted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.mu.cases.damaged {
		switch {
		case c.Queue == "" && c.Cause == "":
			hasUncounted = true
		case c.Vhost == name.Vhost && c.Queue == name.Name && c.File == "":
			inGaps = max(inGaps, c.Messages) // Each replica reports the gaps.
		}
	}
	return inGaps, hasUncounted
}

// StandbyAttention returns the finding for the standbys that are far behind, or nil if none is.
func StandbyAttention(standbys []apitypes.Standby) []apitypes.Attention {
	a := apitypes.Attention{Reason: apitypes.ReasonStandbyLags, Advice: "Check the standby's disk, the line to it, and the limit of mirrormq standby limit."}
	for _, b := range standbys {
		if b.Lags(apitypes.AlarmingLag) {
			a.Cases = append(a.Cases, apitypes.Case{Broker: b.Name})
			a.Count++
		}
	}
	if a.Count == 0 {
		return nil
	}
	return []apitypes.Attention{a}
}

// UpgradeAttention returns the finding for an upgrade that only waits for the end of its hold, or nil. The argument may be nil.
func UpgradeAttention(u *apitypes.Upgrade) []apitypes.Attention {
	if u == nil || !u.Held || len(u.Features) == 0 || len(u.Brokers) > 0 {
		return nil
	}
	return []apitypes.Attention{{
		Reason: apitypes.ReasonLevelHeld, Count: 1, Cases: []apitypes.Case{},
		Advice: "Once you are sure of the new release, run mirrormq upgrade finish. That ends the way back. mirrormq status lists the features that wait.",
	}}
}
