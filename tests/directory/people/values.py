"""A person's addresses and devices."""

EMAIL, NUMBER = "ada@example.com", "+4915112345678"
PHONE, TABLET = "android:phone-0123456789abcdef", "android:tablet-0123456789abcdef"
