package websocket

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
)

const (
	keyHeader = "Serialspan-Key"
	nonceLen  = 16
	tagLen    = 16
	maxTags   = 4
)

// newHeader returns a value of keyHeader for the first maxTags keys.
func newHeader(keys [][32]byte) string {
	value := make([]byte, nonceLen)
	_, _ = rand.Read(value) // never fails
	for _, key := range keys[:min(len(keys), maxTags)] {
		value = append(value, tag(key, value[:nonceLen])...)
	}
	return hex.EncodeToString(value)
}

// headerMatches reports whether a value of keyHeader was created with one of the keys.
func headerMatches(header string, keys [][32]byte) bool {
	value, err := hex.DecodeString(header)
	if err != nil || len(value) < nonceLen+tagLen || len(value) > nonceLen+maxTags*tagLen {
		return false
	}
	for _, key := range keys {
		want := tag(key, value[:nonceLen])
		for got := range slices.Chunk(value[nonceLen:], tagLen) {
			if hmac.Equal(got, want) {
				return true
			}
		}
	}
	return false
}

func tag(key [32]byte, nonce []byte) []byte {
	mac := hmac.New(sha256.New, key[:])
	mac.Write([]byte("serialspan websocket v1"))
	mac.Write(nonce)
	return mac.Sum(nil)[:tagLen]
}
