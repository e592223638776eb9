"""Operations that only earlier releases had."""
