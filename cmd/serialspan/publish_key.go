package main

import (
	"encoding/base64"
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/esphome"
)

// readGatewayKey returns the key in the file that --key-file names, for client.PublishRequest.Key. "-" names stdin. The
// error does not quote the name, which may be the key itself.
func readGatewayKey(name string, stdin io.Reader) (string, error) {
	key, err := readKeyFrom(name, stdin)
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		err = withPath.Err
	}
	if err != nil {
		return "", client.Errorf(client.Invalid, "save the device's api.encryption.key in a file, and give that file's name",
			"publish: --key-file: the file cannot be used: %v", err)
	}
	return base64.StdEncoding.EncodeToString(key), nil
}

func readKeyFrom(name string, stdin io.Reader) ([]byte, error) {
	if name == "-" {
		return esphome.ReadKey(stdin)
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return esphome.ReadKey(file)
}
