package backbone

import (
	"strings"
	"testing"
)

// matches reports whether a subscription matches a subject under NATS's rules.
func matches(subscription, subject string) bool {
	want, got := strings.Split(subscription, "."), strings.Split(subject, ".")
	for k, token := range want {
		if token == ">" {
			return k < len(got)
		}
		if k >= len(got) || (token != "*" && token != got[k]) {
			return false
		}
	}
	return len(want) == len(got)
}

// Brokers of earlier releases use these subjects.
func TestFounderSubjectsAreStableAcrossReleases(t *testing.T) {
	s := newSubjects("c", []string{"a", "b", "d"}, 1, 0x2a)
	for got, want := range map[string]string{
		s.subject(Beats, 0b110):       "mirrormq.c.3fae43fc84999e96.beats.0.1.1",
		s.subject(Replication, 0b1):   "mirrormq.c.3fae43fc84999e96.replication.1.0.0",
		s.ownSubject(Replication):     "mirrormq.c.3fae43fc84999e96.replication.*.1.*",
		s.noRespondersReply(Beats, 2): "mirrormq.c.3fae43fc84999e96.beats-nobody.2a.2",
	} {
		if got != want {
			t.Errorf("the subject is %s, want %s", got, want)
		}
	}
}

func TestSubjectsReachOnlyTheirRecipients(t *testing.T) {
	founders := []string{"a", "b", "c"}
	const brokers = 7
	for set := uint64(1); set < 1<<brokers; set++ {
		b := newBackbone(Config{Name: "a", Peers: map[string]string{"a": ""}, Founders: founders}.withDefaults())
		c := b.conns[Gateway]
		published := &publishedSubjects{}
		c.bus = published
		c.publish(item{subject: b.subject(Gateway, set), to: set})
		for n := range uint8(brokers) {
			own, reached := newSubjects("mirrormq", founders, n, 1).ownSubject(Gateway), 0
			for _, subject := range *published {
				if matches(own, subject) {
					reached++
				}
			}
			if want := int(set >> n & 1); reached != want {
				t.Errorf("with the subjects %s, broker %d gets %d copies, want %d", *published, n, reached, want)
			}
		}
	}
	last := newSubjects("c", founders, maxBrokers-1, 1)
	if subject := last.subject(Gateway, 1<<(maxBrokers-1)); !matches(last.ownSubject(Gateway), subject) {
		t.Errorf("the subscription %s does not match the subject %s", last.ownSubject(Gateway), subject)
	}
}

// publishedSubjects is a natsConn that records the subject of each publish.
type publishedSubjects []string

func (p *publishedSubjects) publish(i item) error { *p = append(*p, i.subject); return nil }
func (*publishedSubjects) flush() error           { return nil }
func (*publishedSubjects) close()                 {}
