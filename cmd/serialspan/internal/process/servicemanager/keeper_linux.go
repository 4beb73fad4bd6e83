package servicemanager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

const (
	// maxKept is how many files the keeper keeps, like FileDescriptorStoreMax of systemd.
	maxKept = 512
	// maxMessage is the longest message, in bytes: two assignments and a name.
	maxMessage = 512
	// maxRights is how many files the kernel allows in one message, SCM_MAX_FD.
	maxRights = 253
	// endOfFiles is the message after the last file that an agent gets at its start.
	endOfFiles = "\n"
	// readySuffix is appended to the socket's path to name the ready file. That file exists from when the
	// agent reports that it is ready until the agent disconnects.
	readySuffix = ".ready"
)

// keptFile is an open file and its name.
type keptFile struct {
	name string
	file *os.File
}

// Keep runs the keeper with a socket at path, until ctx is done. It serves one agent at a time. When an
// agent disconnects, the keeper holds its files for the next agent. If no agent connects within timeout,
// the keeper closes the files, so that programs do not wait forever.
//
// Before it closes the files after that timeout or at its end, it calls beforeClose with the files of each name.
func Keep(ctx context.Context, path string, timeout time.Duration, beforeClose func([]*os.File), log *slog.Logger) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("create keeper socket: %w", err)
	}
	listener, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: path, Net: "unixpacket"})
	if err != nil {
		return fmt.Errorf("create keeper socket: %w", err)
	}
	listener.SetUnlinkOnClose(false) // by then, the path may belong to the keeper that replaces this one
	defer listener.Close()

	_ = os.Remove(path + readySuffix) // a keeper that was killed may have left it behind
	if err := os.Chmod(path, 0o600); err != nil {
		return fmt.Errorf("create keeper socket: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()

	var files []keptFile
	defer func() { release(files, beforeClose) }()
	for {
		conn, err := listener.AcceptUnix()
		switch {
		case err != nil && ctx.Err() != nil:
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			log.Warn("no new agent connected, closing the PTYs")
			release(files, beforeClose)
			files = nil
			_ = listener.SetDeadline(time.Time{})
			continue
		case err != nil:
			return fmt.Errorf("wait for an agent: %w", err)
		}

		files, err = serve(ctx, conn, files, path+readySuffix)
		if err != nil && ctx.Err() == nil {
			log.Warn("invalid message from agent", "err", err)
		}
		_ = listener.SetDeadline(time.Now().Add(timeout))
	}
}

// release closes files that no agent has taken over.
func release(files []keptFile, beforeClose func([]*os.File)) {
	byName := map[string][]*os.File{}
	for _, k := range files {
		byName[k.name] = append(byName[k.name], k.file)
	}

	for _, named := range byName {
		beforeClose(named)
	}
	closeAll(files)
}

func closeAll(files []keptFile) {
	for _, k := range files {
		_ = k.file.Close()
	}
}

// serve sends an agent the kept files, and then handles its messages until it disconnects. It returns the
// files to keep for the next agent.
func serve(ctx context.Context, conn *net.UnixConn, files []keptFile, readyFile string) ([]keptFile, error) {
	defer os.Remove(readyFile)
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	for _, k := range files {
		if _, _, err := conn.WriteMsgUnix([]byte(k.name), unix.UnixRights(int(k.file.Fd())), nil); err != nil {
			return files, err
		}
	}
	if _, err := conn.Write([]byte(endOfFiles)); err != nil {
		return files, err
	}

	for {
		text, received, err := receive(conn)
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return files, err
		}

		values := map[string]string{}
		for line := range strings.Lines(text) {
			key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
			values[key] = value
		}

		if values["READY"] == "1" {
			_ = os.WriteFile(readyFile, nil, 0o600) // if this fails, the init script only waits longer
		}

		name := values["FDNAME"]
		for _, f := range received {
			if values["FDSTORE"] == "1" && validName(name) && len(files) < maxKept {
				files = append(files, keptFile{name, f})
			} else {
				_ = f.Close()
			}
		}
		if values["FDSTOREREMOVE"] == "1" {
			files = slices.DeleteFunc(files, func(k keptFile) bool {
				if k.name == name {
					_ = k.file.Close()
				}
				return k.name == name
			})
		}
	}
}

// receive reads a message and its files. It returns io.EOF when the other side has closed.
func receive(conn *net.UnixConn) (text string, files []*os.File, err error) {
	data := make([]byte, maxMessage)
	n, fds, err := rawio.ReceiveFiles(conn, data, maxRights)
	if err != nil {
		return "", nil, err
	}
	for _, fd := range fds {
		files = append(files, os.NewFile(uintptr(fd), "kept"))
	}
	return string(data[:n]), files, nil
}
