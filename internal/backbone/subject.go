package backbone

import (
	"fmt"
	"hash/fnv"
	"math/bits"
	"strconv"
	"strings"
	"sync"
)

// subjects builds the NATS subjects of messages; see doc.go.
type subjects struct {
	prefix   [classes]string
	self     uint8
	epoch    uint64
	founders int
	mu       struct {
		sync.RWMutex
		sets [classes]map[uint64]string
	}
}

func newSubjects(cluster string, founders []string, self uint8, epoch uint64) *subjects {
	s := &subjects{self: self, epoch: epoch, founders: len(founders)}
	h := fnv.New64a()
	h.Write([]byte(strings.Join(founders, "\x00")))
	for c := range s.prefix {
		s.prefix[c] = fmt.Sprintf("mirrormq.%s.%x.%s", cluster, h.Sum64(), Class(c))
		s.mu.sets[c] = map[uint64]string{}
	}
	return s
}

// subject returns the subject that reaches a set of brokers (bit n for broker n). Founders are the
// brokers that formed the cluster. If the set has both founders and brokers that joined later, the
// subject reaches only the brokers that joined later.
func (s *subjects) subject(c Class, set uint64) string {
	s.mu.RLock()
	subject, ok := s.mu.sets[c][set]
	s.mu.RUnlock()
	if ok {
		return subject
	}
	token := func(n int) string { return strconv.Itoa(int(set >> n & 1)) }
	if set == s.foundersOf(set) {
		subject = tokens(s.prefix[c], 0, s.founders, token)
	} else {
		subject = tokens(s.joinedPrefix(c), s.founders, bits.Len64(set), token) + ".end"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.sets[c]) < 1024 {
		s.mu.sets[c][set] = subject
	}
	return subject
}

// foundersOf returns the founders in a set.
func (s *subjects) foundersOf(set uint64) uint64 { return set & (1<<s.founders - 1) }

// ownSubject returns the subject that this broker subscribes to.
func (s *subjects) ownSubject(c Class) string {
	token := func(n int) string {
		if n == int(s.self) {
			return "1"
		}
		return "*"
	}
	if int(s.self) < s.founders {
		return tokens(s.prefix[c], 0, s.founders, token)
	}
	return tokens(s.joinedPrefix(c), s.founders, int(s.self)+1, token) + ".>"
}

// joinedPrefix returns the subject prefix for brokers that joined later. It adds a suffix to the
// token that names the Class, so that no founder's subscription matches.
func (s *subjects) joinedPrefix(c Class) string { return s.prefix[c] + "-joined" }

// tokens returns the prefix followed by one token for each number in [first, end).
func tokens(prefix string, first, end int, token func(n int) string) string {
	var b strings.Builder
	b.WriteString(prefix)
	for n := first; n < end; n++ {
		b.WriteString("." + token(n))
	}
	return b.String()
}

// noRespondersReply is the reply subject on which NATS says that broker n has no
// subscription.
func (s *subjects) noRespondersReply(c Class, n uint8) string {
	return s.noRespondersOf(c, strconv.Itoa(int(n)))
}

func (s *subjects) noRespondersSubject(c Class) string { return s.noRespondersOf(c, "*") }

// noRespondersOf returns a reply subject for "no responders". It adds a suffix to the token that
// names the Class, so that no subscription for ordinary messages matches.
func (s *subjects) noRespondersOf(c Class, n string) string {
	return s.prefix[c] + "-nobody." + strconv.FormatUint(s.epoch, 16) + "." + n
}

func parseNumber(s string) (uint8, bool) {
	n, err := strconv.ParseUint(s, 10, 8)
	return uint8(n), err == nil
}
