package servicemanager

import (
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

// duplicates are descriptors that stay open when the original files are closed. They are not os.Files,
// because Go's poller would then also watch them, and wake up for each byte on a PTY.
type duplicates struct {
	name string
	fds  []int
}

// duplicate duplicates the files that are kept under a name. The caller closes the result.
func duplicate(name string, files ...syscall.Conn) (duplicates, error) {
	d := duplicates{name: name}
	for _, f := range files {
		fd, err := rawio.Duplicate(f)
		if err != nil {
			d.close()
			return duplicates{}, fmt.Errorf("keep files as %q: %w", name, err)
		}
		d.fds = append(d.fds, fd)
	}
	return d, nil
}

// duplicateAll duplicates each of the files, or none if it fails.
func duplicateAll(files []keptFile) ([]duplicates, error) {
	var all []duplicates
	for _, k := range files {
		d, err := duplicate(k.name, k.file)
		if err != nil {
			for _, earlier := range all {
				earlier.close()
			}
			return nil, err
		}
		all = append(all, d)
	}
	return all, nil
}

func (d duplicates) close() {
	for _, fd := range d.fds {
		_ = unix.Close(fd)
	}
}
