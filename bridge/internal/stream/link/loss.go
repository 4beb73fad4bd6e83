package link

// LossAnswered is a flag in Bits of a session.KindLoss. The owner has lost its port, but the bytes have probably
// arrived: all of them had left the driver, and the device sent something after the last write.
const LossAnswered = 1
