package rabbitconf

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/text/erlang"
)

// `rabbitmqctl encode` encrypts a value with a key that PBKDF2 derives from a passphrase:
//
//	base64(salt 16 | IV 16 | AES-CBC(term in Erlang's external format | padding of PKCS #7))

const (
	decoderPrefix = "config_entry_decoder."
	saltSize      = 16
)

// decryptAll decrypts the values of settings. Without a passphrase they stay encrypted, and their rules decide.
func (t *translator) decryptAll(settings []Setting) {
	for i := range settings {
		if s := &settings[i]; s.isEncrypted() {
			s.Value = t.plainText(*s, s.Value)
			t.values[s.Key] = s.Value
		}
	}
}

// decryptTerms decrypts each {encrypted, text} in the terms of a setting, at any depth.
func (t *translator) decryptTerms(s Setting, terms []erlang.Term) {
	for i, term := range terms {
		if text := textOf(term); term.Kind != 0 && text != "" {
			terms[i] = erlang.Term{Text: t.plainText(s, text)}
		}
		t.decryptTerms(s, terms[i].Items)
	}
}

// plainText returns a decrypted value of a setting, or else the value as it is.
func (t *translator) plainText(s Setting, value string) string {
	if t.values[decoderPrefix+"passphrase"]+t.values[decoderPrefix+"passphrase.file"] == "" {
		return value
	}
	plain, err := t.decrypt(strings.TrimSpace(strings.TrimPrefix(value, encryptedPrefix)))
	if err != nil {
		t.leaveRisky(s, true, "the value can't be decrypted: "+err.Error()+"; or write it in plain text")
		return value
	}
	return plain
}

func (t *translator) decrypt(text string) (string, error) {
	sealed, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(sealed) < saltSize+2*aes.BlockSize || len(sealed)%aes.BlockSize != 0 {
		return "", errors.New("copy the whole output of rabbitmqctl encode")
	}
	salt, iv, plain := sealed[:saltSize], sealed[saltSize:saltSize+aes.BlockSize], sealed[saltSize+aes.BlockSize:]
	key, err := t.deriveKey(salt)
	if err != nil {
		return "", err
	}
	block, _ := aes.NewCipher(key) // It fails only for other sizes.
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, plain)
	padding := plain[len(plain)-1:]
	value, ok := externalText(bytes.TrimSuffix(plain, bytes.Repeat(padding, int(padding[0]))))
	if !ok {
		return "", errors.New("check the passphrase, cipher, hash and iterations of config_entry_decoder, and encrypt only strings")
	}
	return value, nil
}

// deriveKey has the defaults of RabbitMQ 4.2.
func (t *translator) deriveKey(salt []byte) ([]byte, error) {
	option := func(name, standard string) string { return cmp.Or(t.values[decoderPrefix+name], standard) }
	size := map[string]int{"aes_128_cbc": 16, "aes_192_cbc": 24, "aes_256_cbc": 32}[option("cipher", "aes_128_cbc")]
	hash := map[string]crypto.Hash{"sha256": crypto.SHA256, "sha384": crypto.SHA384, "sha512": crypto.SHA512}[option("hash", "sha256")]
	iterations, err := strconv.ParseUint(option("iterations", "1"), 10, 24)
	if size == 0 || !hash.Available() || err != nil {
		return nil, errors.New("encrypt it with aes_256_cbc, sha512 and up to 16 million iterations")
	}
	passphrase := option("passphrase", "")
	if passphrase == "prompt" {
		return nil, errors.New("the broker has no prompt, so write {passphrase, {file, PATH}}")
	}
	if path := option("passphrase.file", ""); path != "" {
		text, err := readFile(path)
		if err != nil {
			return nil, fmt.Errorf("provide the passphrase's file: %w", err)
		}
		passphrase, _, _ = strings.Cut(text, "\n")
	}
	return pbkdf2.Key(hash.New, passphrase, salt, int(iterations), size)
}

// externalText decodes a string or a binary in Erlang's external term format.
func externalText(term []byte) (text string, ok bool) {
	const stringTag, binaryTag = "\x83k", "\x83m"
	if rest, is := bytes.CutPrefix(term, []byte(stringTag)); is && len(rest) >= 2 {
		return string(rest[2:]), int(binary.BigEndian.Uint16(rest)) == len(rest)-2
	}
	if rest, is := bytes.CutPrefix(term, []byte(binaryTag)); is && len(rest) >= 4 {
		return string(rest[4:]), int(binary.BigEndian.Uint32(rest)) == len(rest)-4
	}
	return "", false
}
