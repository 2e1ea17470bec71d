package spans

import (
	"testing"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

func FuzzATraceparentIsReadAsOpenTelemetryReadsIt(f *testing.F) {
	const traceID, spanID = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	for _, version := range []string{"00", "01", "fe", "ff", "0", "0A", ""} {
		for _, flags := range []string{"00", "01", "02", "03", "09", "1", "011", "01-", "01-more", "0x"} {
			f.Add(version + "-" + traceID + "-" + spanID + "-" + flags)
		}
	}
	for _, ids := range []string{
		"00000000000000000000000000000000-" + spanID, traceID + "-0000000000000000", traceID + "-00F067AA0BA902B7",
		traceID[2:] + "-" + spanID, traceID + "-" + spanID + "00", traceID,
	} {
		f.Add("00-" + ids + "-01")
	}
	f.Fuzz(func(t *testing.T, header string) {
		want := trace.SpanContextFromContext(propagation.TraceContext{}.Extract(t.Context(), propagation.MapCarrier{"traceparent": header}))
		got, ok := sampledParent(header)
		if ok != want.IsSampled() || (ok && got != parent{want.TraceID(), want.SpanID()}) {
			t.Errorf("%q gives %x and %t, want %v", header, got, ok, want)
		}
	})
}
