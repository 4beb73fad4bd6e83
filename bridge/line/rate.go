package line

// BytesPerSecond returns how many bytes the line carries in a second, if they follow each other without a pause.
// Each byte takes a start bit, its data bits, any parity bit, and its stop bits. The result is 0 for zero Settings.
func (s Settings) BytesPerSecond() float64 {
	stopBits := 1 + float64(s.StopBits)/2 // StopOne, StopOneAndHalf and StopTwo are 0, 1 and 2
	bits := 1 + float64(s.DataBits) + stopBits
	if s.Parity != ParityNone {
		bits++
	}
	return float64(s.Baud) / bits
}
