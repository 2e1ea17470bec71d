package streamproto

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"
)

// frame takes hexadecimal digits with any spaces, and puts the size before them.
func frame(digits string) []byte {
	b, err := hex.DecodeString("00000000" + strings.ReplaceAll(digits, " ", ""))
	if err != nil {
		panic(err)
	}
	return End(b, 0, 0)
}

func parse(b []byte) (r Request, entries []Entry, err error) {
	f, _, err := Cut(b, 100)
	if err == nil {
		err = r.Parse(f)
	}
	if err == nil {
		err = r.Entries(func(e Entry) { entries = append(entries, e) })
	}
	return r, entries, err
}

var requests = map[string]Request{
	"0001 0001 00000007 03 ffff 0001 73":                        {Key: DeclarePublisher, Correlation: 7, ID: 3, Stream: "s"},
	"0007 0001 00000007 03 0001 73 0001 000a":                   {Key: Subscribe, Correlation: 7, ID: 3, Stream: "s", Offset: Offset{Kind: AtFirst}, Credit: 10, Properties: map[string]string{}},
	"000a 0001 0001 6e 0001 73 0000000000000009":                {Key: StoreOffset, Text: "n", Stream: "s", Offset: Offset{Value: 9}},
	"000d 0001 00000007 0001 73 00000001 0001 6b 0001 76":       {Key: Create, Correlation: 7, Stream: "s", Properties: map[string]string{"k": "v"}},
	"000f 0001 00000007 00000002 0001 61 0000":                  {Key: Metadata, Correlation: 7, Streams: []string{"a", ""}},
	"0013 0001 00000007 0001 6d ffffffff":                       {Key: SASLAuthenticate, Correlation: 7, Text: "m"},
	"001b 0001 00000007 00000001 0008 0001 0002":                {Key: CommandVersions, Correlation: 7, Versions: []Versions{{Deliver, 1, 2}}},
	"801a 0001 00000007 0001 0004 0000000000000000":             {Key: ConsumerUpdate | Response, Correlation: 7, Code: OK, Offset: Offset{Kind: AtOffset}},
	"801a 0001 00000007 0001 0003 0000000000000005":             {Key: ConsumerUpdate | Response, Correlation: 7, Code: OK, Offset: Offset{Kind: AtNext}},
	"001d 0001 00000007 0001 73 00000001 0001 61 00000001 0000": {Key: CreateSuperStream, Correlation: 7, Stream: "s", Streams: []string{"a"}, Keys: []string{""}, Properties: map[string]string{}},
}

const publish = "0002 0002 03 00000002" + "0000000000000005 ffff 00000001 6d" + "0000000000000006 0001 66 90 0002 00000009 00000001 7a"

func TestRequestsAreDecoded(t *testing.T) {
	for digits, want := range requests {
		want.Version = 1
		if got, _, err := parse(frame(digits)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v and the error %v, want %+v", digits, got, err, want)
		}
	}
	want := []Entry{{5, nil, []byte("\x00\x00\x00\x01m")}, {6, []byte("f"), []byte("\x90\x00\x02\x00\x00\x00\x09\x00\x00\x00\x01z")}}
	if _, got, err := parse(frame(publish)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got the entries %v and the error %v, want %v", got, err, want)
	}
}

func TestBadFramesAreRefused(t *testing.T) {
	for digits, want := range map[string]error{
		"0017":                                  errMalformed,
		"0063 0001":                             errMalformed,
		"0017 0002":                             errMalformed,
		"000e 0001 00000007 0002 73":            errMalformed,
		"000f 0001 00000007 7fffffff":           errMalformed,
		"0002 0001 03 ffffffff":                 errMalformed,
		"0017 0001" + strings.Repeat("00", 100): ErrTooLarge,

		"801a 0001 00000007 0001 0006 0000000000000000":                    errMalformed,
		"0002 0001 03 00000001 0000000000000005 80 0000 00000000 00000000": errMalformed,
	} {
		if _, _, err := parse(frame(digits)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", digits, err, want)
		}
	}
}

// FuzzRequests checks that a decoded request is the same after it is encoded and decoded again.
func FuzzRequests(f *testing.F) {
	f.Add(frame(publish))
	for digits := range requests {
		f.Add(frame(digits))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		encode := func(r Request) []byte {
			b := Begin(nil, r.Key, r.Version)
			for _, field := range r.fields() {
				b = Append(b, reflect.ValueOf(field).Elem().Interface())
			}
			return End(b, 0, 0)
		}
		r, _, err := parse(b)
		if err != nil {
			return
		}
		once := encode(r)
		for n := range once {
			if _, used, err := Cut(once[:n], len(once)); used != 0 || err != nil {
				t.Fatalf("Cut took %d of %d bytes with the error %v, want it to wait for all %d", used, n, err, len(once))
			}
		}
		whole, _, _ := Cut(once, len(once))
		if err := r.Parse(whole); err != nil || !bytes.Equal(encode(r), once) {
			t.Errorf("got %x and the error %v, want %x", encode(r), err, once)
		}
	})
}
