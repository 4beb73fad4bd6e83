// Package gatewaykeys stores the encryption keys of ESPHome devices. A key controls its whole device, so it is not part
// of a rule or a choice, which are printed and announced. No error quotes a key.
package gatewaykeys

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Dir is a directory with one file for each HOST:PORT that has a key. Put creates it. "" stores nothing.
type Dir string

func (d Dir) path(address string) string { return filepath.Join(string(d), url.QueryEscape(address)) }

// Get returns the key for an address, or nil if there is none. A damaged file is an error, because the connection
// would otherwise not be encrypted.
func (d Dir) Get(address string) ([]byte, error) {
	if d == "" {
		return nil, nil
	}
	key, err := ReadFile(d.path(address))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return key, err
}

// Put stores the key for an address, in a file that only its owner can read.
func (d Dir) Put(address string, key []byte) error {
	if d == "" {
		return errors.New("save the key: there is no directory for it")
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return fmt.Errorf("save the key: %w", err)
	}
	return identity.ReplaceFile(d.path(address), []byte(base64.StdEncoding.EncodeToString(key)+"\n"))
}

// Delete deletes the key for an address, if there is one.
func (d Dir) Delete(address string) error {
	if d == "" {
		return nil
	}
	if err := os.Remove(d.path(address)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete the key: %w", err)
	}
	return nil
}

// ReadFile reads a key from a regular file. Its error does not contain the path.
func ReadFile(path string) (key []byte, err error) {
	defer func() {
		if withPath, ok := errors.AsType[*fs.PathError](err); ok {
			err = withPath.Err
		}
	}()

	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file") // opening a pipe would block, and opening a tty can reset a board
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return esphome.ReadKey(file)
}
