package spans

import (
	"cmp"
	"errors"
	"io"
	"math"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/encoding/protowire"
)

const (
	protobufType = "application/x-protobuf"
	jsonType     = "application/json"

	// maxAnswerBytes bounds an answer after its decompression.
	maxAnswerBytes = 4 << 20
	maxLoggedBytes = 1024
	// maxRetryAfter keeps one wrong answer from stopping a trace's spans for days.
	maxRetryAfter = 5 * time.Minute

	allSpans = math.MaxInt64
)

// The numbers of the fields in OTLP's answers.
const (
	partialSuccessField = 1 // in ExportTraceServiceResponse
	rejectedSpansField  = 1 // in ExportTracePartialSuccess
	messageField        = 2 // in ExportTracePartialSuccess, and in google.rpc.Status
)

// answer is the outcome of one request.
type answer struct {
	rejected    int64  // the number of spans that the collector has not taken, or allSpans
	message     string // the reason; without rejected spans, a hint
	isTemporary bool   // the same request may succeed later
	retryAfter  time.Duration
}

func refusal(message string) answer { return answer{rejected: allSpans, message: message} }

// readAnswer follows the section "OTLP/HTTP Response" of the OTLP specification.
func readAnswer(response *http.Response) answer {
	mediaType, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
	body, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxAnswerBytes))
	if response.StatusCode/100 == 2 {
		result, malformed := parseSuccess(mediaType, body)
		if err := cmp.Or(err, malformed); err != nil {
			// The answer may have rejected any span, and OTLP forbids a retry after a partial success.
			return refusal("the answer can't be read: " + err.Error())
		}
		return result
	}
	result := refusal(strings.TrimSuffix(response.Status+": "+parseFailure(mediaType, body), ": "))
	switch response.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		result.isTemporary = true
		result.retryAfter = retryAfter(response.Header)
	}
	return result
}

// parseSuccess reads an ExportTraceServiceResponse. Some collectors answer in JSON, although the request was binary.
func parseSuccess(mediaType string, body []byte) (answer, error) {
	switch mediaType {
	case jsonType:
		partial := gjson.GetBytes(body, "partialSuccess")
		return answer{rejected: partial.Get("rejectedSpans").Int(), message: partial.Get("errorMessage").Str}, nil
	case protobufType:
		partial, outerErr := field(body, partialSuccessField, protowire.BytesType, protowire.ConsumeBytes)
		rejected, innerErr := field(partial, rejectedSpansField, protowire.VarintType, protowire.ConsumeVarint)
		message, _ := field(partial, messageField, protowire.BytesType, protowire.ConsumeString) // It fails like the previous call.
		return answer{rejected: int64(rejected), message: message}, errors.Join(outerErr, innerErr)
	}
	return answer{}, nil
}

// parseFailure returns the message of a google.rpc.Status. Any other body, such as a proxy's, is its own message.
func parseFailure(mediaType string, body []byte) string {
	if mediaType == protobufType {
		if message, err := field(body, messageField, protowire.BytesType, protowire.ConsumeString); err == nil {
			return message
		}
	}
	return strings.TrimSpace(string(body))
}

// field returns the last value of a field in a protobuf message, or the zero value. The generated types of the answers
// would link gRPC.
func field[T any](message []byte, number protowire.Number, kind protowire.Type, consume func([]byte) (T, int)) (value T, err error) {
	for len(message) > 0 {
		foundNumber, foundKind, size := protowire.ConsumeField(message)
		if size < 0 {
			return value, protowire.ParseError(size)
		}
		if foundNumber == number && foundKind == kind {
			_, _, tagSize := protowire.ConsumeTag(message)
			value, _ = consume(message[tagSize:])
		}
		message = message[size:]
	}
	return value, nil
}

// retryAfter reads seconds or a date (RFC 9110, 10.2.3). It returns 0 if the header is missing or wrong.
func retryAfter(header http.Header) time.Duration {
	text := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	then, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(header.Get("Date")) // The collector's clock may differ from ours.
	if err != nil {
		now = time.Now()
	}
	return min(max(then.Sub(now), 0), maxRetryAfter)
}
