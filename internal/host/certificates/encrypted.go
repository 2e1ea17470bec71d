package certificates

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"

	"github.com/youmark/pkcs8"
)

const encryptedPKCS8 = "ENCRYPTED PRIVATE KEY"

func isEncrypted(block *pem.Block) bool {
	return block.Type == encryptedPKCS8 || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED")
}

// parseEncrypted returns the key in an encrypted block of a file.
func parseEncrypted(path string, block *pem.Block, password string) (crypto.Signer, error) {
	if password == "" {
		return nil, fmt.Errorf("%s has a passphrase: give it in the option password, such as ssl_options.password, "+
			"or remove it: openssl pkey -in OLD -out NEW", path)
	}
	key, err := decrypt(block, []byte(password))
	if err != nil {
		return nil, fmt.Errorf("%s can't be decrypted (%w): correct the password, "+
			"or convert the key: openssl pkey -aes256 -in OLD -out NEW", path, err)
	}
	return key, nil
}

func decrypt(block *pem.Block, password []byte) (_ crypto.Signer, err error) {
	if block.Type != encryptedPKCS8 {
		//lint:ignore SA1019 The format is weak, but OpenSSL wrote it by default before version 3.
		plain, err := x509.DecryptPEMBlock(block, password)
		if err != nil {
			return nil, err
		}
		return parsePrivate(&pem.Block{Type: block.Type, Bytes: plain})
	}
	defer func() { // The library panics on wrong lengths, and a damaged file must not end a running broker.
		if problem := recover(); problem != nil {
			err = fmt.Errorf("the file is damaged: %v", problem)
		}
	}()
	key, err := pkcs8.ParsePKCS8PrivateKey(block.Bytes, password)
	if err != nil {
		return nil, err
	}
	return asSigner(key)
}
