// This file is the program in docs/go-packages.md; see TestManualProgram.

package control_test

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

func main() {
	for {
		log.Print(poll("shed-meter"))
		time.Sleep(5 * time.Second)
	}
}

func poll(meter string) error {
	conn, err := client.New(client.Config{}).Dial(context.Background(), meter, client.PortOptions{})
	if err != nil {
		return err
	}
	defer conn.Close()

	lines := bufio.NewReader(conn)
	for {
		conn.SetDeadline(time.Now().Add(3 * time.Second))
		if _, err := fmt.Fprint(conn, "POWER?\n"); err != nil {
			return err
		}
		reading, err := lines.ReadString('\n')
		if err != nil {
			return err
		}
		fmt.Print(reading)
		time.Sleep(time.Second)
	}
}
