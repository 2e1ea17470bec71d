package client

import (
	"strconv"
	"testing"
	"time"
)

func TestPatienceEndsAfterBothItsTimeAndItsRounds(t *testing.T) {
	for pause, want := range map[time.Duration]int{time.Second: 601, time.Hour: 100} {
		var p patience
		now, d := time.Now(), &Delivery{Message: Message{Body: []byte("x")}}
		rounds := 1
		for ; !p.isExhausted(d, now) && rounds < 1000; rounds++ {
			now, d.Redelivered = now.Add(pause), true
		}
		if rounds != want {
			t.Errorf("with a failure every %v, the consumer gives up in round %d, want %d", pause, rounds, want)
		}
		other, twin := &Delivery{Message: Message{Body: d.Body, MessageID: "2"}, Redelivered: true}, &Delivery{Message: d.Message}
		if p.isExhausted(other, now) || p.isExhausted(twin, now) {
			t.Error("the consumer gives up on a message at its first failure")
		}
	}
}

func TestPatienceIsBounded(t *testing.T) {
	var p patience
	now := time.Now()
	for i := range maxWatched + 10 {
		p.isExhausted(&Delivery{Message: Message{MessageID: strconv.Itoa(i)}}, now)
	}
	late := &Delivery{Message: Message{MessageID: "late"}}
	p.isExhausted(late, now.Add(patienceTime))
	if _, has := p.mu.failing[fingerprint(late)]; !has || len(p.mu.failing) != maxWatched {
		t.Errorf("the consumer remembers %d messages, the late one: %t; want %d and true", len(p.mu.failing), has, maxWatched)
	}
}
