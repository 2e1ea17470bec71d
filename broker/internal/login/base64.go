package login

import "encoding/base64"

// DecodeBase64 decodes a part of a token or of a cookie: base64url without padding. It accepts only the
// text that an encoder writes. The standard decoder skips line breaks, ignores the unused bits of the last
// letter, and returns bytes even with an error. So it gives one credential several spellings.
func DecodeBase64(text string) (data []byte, ok bool) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || base64.RawURLEncoding.EncodeToString(data) != text {
		return nil, false
	}
	return data, true
}
