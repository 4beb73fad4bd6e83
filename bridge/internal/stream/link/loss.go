package link

// LossAnswered is a flag in Bits of a session.KindLoss. The owner has lost its port, but the bytes have probably
// arrived: all of them had left the driver, and the device sent something after the last write. Owners up to 0.9.0
// never set the flag, and consumers up to 0.9.0 ignore it.
const LossAnswered = 1
