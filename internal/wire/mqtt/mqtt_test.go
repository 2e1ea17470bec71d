package mqtt

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

// decode decodes the first packet of the input as the server does, and describes it.
func decode(input []byte, v Version) (string, error) {
	p, size, err := Cut(input, 1000)
	switch {
	case err != nil || size == 0:
		return "incomplete", err
	case p.Kind == KindConnect:
		c, err := p.Connect()
		text := fmt.Sprintf("%v %t %d %s %s:%s %x", c.Version, c.CleanStart, c.KeepAlive, c.ClientID, c.User, c.Password, c.Properties)
		if c.Will != nil {
			text += " " + describe(*c.Will)
		}
		return text, err
	case p.Kind == KindPublish:
		m, err := p.Publish(v)
		return describe(m), err
	case p.Kind == KindSubscribe || p.Kind == KindUnsubscribe:
		id, list, err := p.Subscriptions(v)
		return fmt.Sprint(id, list), err
	case p.Kind == KindDisconnect:
		r, properties, err := p.Disconnect(v)
		return fmt.Sprint(r, properties.Number(SessionExpiry, 0)), err
	}
	id, r, err := p.Ack(v)
	return fmt.Sprint(id, r), err
}

func describe(m Publish) string {
	return fmt.Sprintf("%s %d %t %t %d [%x] %s", m.Topic, m.QoS, m.Retain, m.Dup, m.ID, m.Properties, m.Payload)
}

var validPackets = []struct {
	version      Version
	packet, want string
}{
	{V31, "CONNECT client=c clean=1 keep-alive=300", "3.1 true 300 c : "},
	{V311, "CONNECT user=u password=p will-topic=w will-payload=gone will-qos=2 will-retain=1", "3.1.1 false 0  u:p  w 2 true false 0 [] gone"},
	{V5, "CONNECT client=c session-expiry=1 will-topic=w will-delay=2", "5.0 false 0 c : 1100000001 w 0 false false 0 [1800000002] "},
	{V311, "PUBLISH topic=a/ü payload=hello retain=1", "a/ü 0 true false 0 [] hello"},
	{V5, "PUBLISH qos=2 id=258 dup=1 alias=3", " 2 false true 258 [230003] "},
	{V5, "PUBLISH topic=t property=a:1 property=a:2", "t 0 false false 0 [2600016100013126000161000132] "},
	{V311, "SUBSCRIBE id=1 filter=a/#:2 filter=b:0", "1 [{a/# 2 0} {b 0 0}]"},
	{V5, "SUBSCRIBE id=1 subscription=268435455 filter=a:0x2d", "1 [{a 45 268435455}]"},
	{V5, "UNSUBSCRIBE id=2 filter=a", "2 [{a 0 0}]"},
	{V311, "PUBREL id=65535", "65535 0"},
	{V5, "PUBREC id=1 reason=0x80 why=no", "1 128"},
	{V5, "DISCONNECT", "0 0"},
	{V5, "DISCONNECT reason=4 session-expiry=9", "4 9"},
}

func TestPacketsAreDecodedOnceTheyAreComplete(t *testing.T) {
	for _, c := range validPackets {
		input := mqtttest.Parse(c.packet).Encode(uint64(c.version))
		if got, err := decode(append(input, 0xff), c.version); got != c.want || err != nil {
			t.Errorf("%s: got %q and the error %v, want %q", c.packet, got, err, c.want)
		}
		for n := range input {
			if got, err := decode(input[:n], c.version); got != "incomplete" || err != nil {
				t.Errorf("%d bytes of %s: got %q and the error %v, want to wait for more", n, c.packet, got, err)
			}
		}
	}
}

var badPackets = map[string]struct {
	version Version
	hex     string
	want    Reason
}{
	"a length of five bytes":       {V5, "30 ffffffff01", Malformed},
	"a length above the limit":     {V5, "30 e607", TooLarge},
	"PUBREL without its flags":     {V5, "60 02 0001", Malformed},
	"a request of HTTP":            {V5, "47 01 54", Malformed},
	"another protocol":             {V5, "10 07 0004414d5150 04", ProtocolError},
	"the level 6":                  {V5, "10 07 00044d515454 06", UnsupportedVersion},
	"the reserved flag of CONNECT": {V311, "10 0c 00044d515454 04 01 0000 0000", Malformed},
	"a will's QoS without a will":  {V311, "10 0c 00044d515454 04 08 0000 0000", Malformed},
	"a missing password":           {V311, "10 0e 00044d515454 04 c0 0000 0000 0000", Malformed},
	"a Receive Maximum of 0":       {V5, "10 10 00044d515454 05 00 0000 03210000 0000", ProtocolError},
	"QoS 3":                        {V311, "36 05 000174 0001", Malformed},
	"the packet id 0":              {V311, "32 05 000174 0000", ProtocolError},
	"an empty topic":               {V311, "30 02 0000", BadTopic},
	"a zero byte in a topic":       {V311, "30 03 000100", BadTopic},
	"a surrogate in a topic":       {V311, "30 05 0003eda080", BadTopic},
	"a repeated property":          {V5, "30 08 000174 04 0100 0100", ProtocolError},
	"an unknown property":          {V5, "30 06 000174 02 ff00", ProtocolError},
	"a property that is cut off":   {V5, "30 06 000174 02 0200", Malformed},
	"a wildcard as a response":     {V5, "30 08 000174 04 08000123", ProtocolError},
	"SUBSCRIBE without a filter":   {V311, "82 02 0001", Malformed},
	"a filter without options":     {V311, "82 05 0001 000174", Malformed},
	"No Local before version 5":    {V311, "82 06 0001 000174 04", Malformed},
	"Retain Handling 3":            {V5, "82 07 0001 00 000174 30", Malformed},
	"a reason before version 5":    {V311, "40 03 0001 00", Malformed},
}

func fromHex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	testsupport.Must(t, err)
	return b
}

func TestBadPacketsAreRefused(t *testing.T) {
	for name, c := range badPackets {
		_, err := decode(fromHex(t, c.hex), c.version)
		if e, is := errors.AsType[*Error](err); !is || e.Reason != c.want {
			t.Errorf("%s: got the error %#v, want the reason %#x", name, err, c.want)
		}
	}
}

func TestPacketsAreEncoded(t *testing.T) {
	why, results := Errorf(TakenOver, "a\xff").Explanation(100), []Reason{2, NotAuthorized}
	for want, got := range map[string][]byte{
		"20 02 00 00":                    AppendConnAck(nil, V31, true, Success, why),
		"20 02 01 00":                    AppendConnAck(nil, V311, true, Success, why),
		"20 02 00 04":                    AppendConnAck(nil, V311, false, BadLogin, why),
		"20 08 00 86 05 1f0002613f":      AppendConnAck(nil, V5, false, BadLogin, why),
		"":                               AppendDisconnect(AppendConnAck(nil, V311, false, Malformed, nil), V311, TakenOver, why),
		"e0 02 8e 00":                    AppendDisconnect(nil, V5, TakenOver, Errorf(TakenOver, "too long").Explanation(19)),
		"62 02 0102":                     AppendAck(nil, V311, KindPubRel, 258, UnknownID),
		"40 03 0001 10":                  AppendAck(nil, V5, KindPubAck, 1, NoSubscribers),
		"90 04 0001 0280":                AppendResults(nil, V311, KindSubAck, 1, results),
		"90 05 0001 00 0287":             AppendResults(nil, V5, KindSubAck, 1, results),
		"b0 02 0001":                     AppendResults(nil, V311, KindUnsubAck, 1, results),
		"d0 00":                          AppendPingResp(nil),
		"3d 0a 000174 0007 03 0bac02 ff": (&Publish{[]byte("t"), 2, true, true, 7, Properties(nil).WithNumber(SubscriptionID, 300), []byte{0xff}, 0}).Append(nil, V5),
	} {
		if !bytes.Equal(got, fromHex(t, want)) {
			t.Errorf("got %x, want %s", got, want)
		}
	}
}

func TestSizeCountsTheBytesOfTheLength(t *testing.T) {
	for _, length := range []int{127, 128, 16_383, 16_384, 2_097_151, 2_097_152} {
		m := Publish{Topic: []byte("t"), Payload: make([]byte, length-3)}
		if got, want := m.Size(V311), len(m.Append(nil, V311)); got != want {
			t.Errorf("a packet with the length %d has the size %d, want %d", length, got, want)
		}
	}
}

// FuzzDecode checks that no input causes a panic, and that a client can read each message that the broker accepts.
func FuzzDecode(f *testing.F) {
	for _, c := range validPackets {
		f.Add(mqtttest.Parse(c.packet).Encode(uint64(c.version)), c.version == V5)
	}
	for _, c := range badPackets {
		f.Add(fromHex(f, c.hex), c.version == V5)
	}
	f.Fuzz(func(t *testing.T, input []byte, isNew bool) {
		v := map[bool]Version{false: V311, true: V5}[isNew]
		_, err := decode(input, v)
		p, size, _ := Cut(input, 1000)
		if err != nil || size == 0 || p.Kind != KindPublish {
			return
		}
		m, _ := p.Publish(v)
		m.Properties = m.Properties.Content()
		output := m.Append(nil, v)
		got, err := mqtttest.Read(bufio.NewReader(bytes.NewReader(output)), uint64(v))
		if err != nil || !slices.Contains(got, "payload="+string(m.Payload)) || m.Size(v) != len(output) || !IsContent(m.Properties) {
			t.Fatalf("%x became %x with the size %d; a client got %v and the error %v, want the same message", input, output, m.Size(v), got, err)
		}
	})
}

func TestAHeadAnnouncesItsWholePacket(t *testing.T) {
	whole := Publish{Topic: []byte("t"), Payload: make([]byte, 70_000)}
	head := Publish{Topic: []byte("t"), Following: 70_000}
	packet, beginning := whole.Append(nil, V5), head.Append(nil, V5)
	if len(beginning) != len(packet)-70_000 || string(packet[:len(beginning)]) != string(beginning) {
		t.Fatalf("the head is %x, want all of the packet before its payload", beginning)
	}
	for bytes, want := range map[int]int{0: 0, 1: 0, 3: 0, 4: len(packet)} {
		if got := AnnouncedSize(beginning[:bytes]); got != want {
			t.Errorf("%d bytes announce the size %d, want %d", bytes, got, want)
		}
	}
}
