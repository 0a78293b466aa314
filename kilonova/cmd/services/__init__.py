"""Commands that run one service each."""
