package mqtt

import "encoding/binary"

// This file has the packets that only clients send, as far as the load generator needs them.

// AppendConnect appends a CONNECT of version 5 that starts a new session, and has neither a login nor a will.
func AppendConnect(dst []byte, clientID string, keepAlive uint16, p Properties) []byte {
	const cleanStart = 2
	body := binary.BigEndian.AppendUint16(append(appendBytes(nil, []byte("MQTT")), byte(V5), cleanStart), keepAlive)
	body = appendBytes(p.append(body, V5), []byte(clientID))
	return append(appendHead(dst, KindConnect, 0, len(body)), body...)
}

// AppendSubscribe appends a SUBSCRIBE of version 5 with one filter.
func AppendSubscribe(dst []byte, id uint16, filter []byte, o Options) []byte {
	body := append(appendBytes(Properties(nil).append(binary.BigEndian.AppendUint16(nil, id), V5), filter), byte(o))
	return append(appendHead(dst, KindSubscribe, flagsOf(KindSubscribe), len(body)), body...)
}
