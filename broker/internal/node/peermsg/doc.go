// Package peermsg defines the messages between two brokers that concern no group, such as those about
// health, membership and sites. Each message is a type of its own.
//
// The messages share a lane with groupmsg.Message, behind the byte gateway.ToGateway. They have
// its layout, with a 0 for each field that they don't use:
//
//	version | kind | header: 19 numbers | text | data | 0 | count | numbers | 0 0 0 0
//
// The version and the kind are one byte each. All numbers are uvarints. The text and the data begin with
// their lengths. testdata/messages.txt records the encoding of each message.
package peermsg
