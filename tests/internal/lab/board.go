package lab

// Serial numbers of two boards, for tests that move a host's disk to other hardware.
const FirstBoard, SecondBoard = "10000000a3f29c41", "10000000b7e05d62"
