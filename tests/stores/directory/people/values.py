"""A person's addresses and devices."""

EMAIL, NUMBER = "ada@example.com", "+4915112345678"
PHONE, TABLET = "android:phone-0123456789abcdef", "android:tablet-0123456789abcdef"

NEW_NUMBER, _SECOND = "+4915112345679", "+4915112345670"
_ONE_PHONE = {"sms": NUMBER, "whatsapp": NUMBER}
_FORMS = [("+5511987654321", "+551187654321"), ("+5491123456789", "+541123456789")]
# The stored fields, the given ones, and the WhatsApp number that is left.
CHANGES_OF_PHONE = [
    (_ONE_PHONE, {"sms": NEW_NUMBER}, None),
    (_ONE_PHONE, {"sms": "+49 151 1234 5678"}, NUMBER),
    (_ONE_PHONE, {"sms": None}, NUMBER),
    (_ONE_PHONE, {"sms": ""}, NUMBER),
    (_ONE_PHONE, {"email": EMAIL}, NUMBER),
    (_ONE_PHONE, {"sms": NEW_NUMBER, "whatsapp": NUMBER}, NUMBER),
    (_ONE_PHONE, {"sms": NEW_NUMBER, "whatsapp": NEW_NUMBER}, NEW_NUMBER),
    (_ONE_PHONE, {"sms": NEW_NUMBER, "whatsapp": None}, None),
    ({"sms": NUMBER, "whatsapp": _SECOND}, {"sms": NEW_NUMBER}, _SECOND),
    ({"whatsapp": NUMBER}, {"sms": NEW_NUMBER}, NUMBER),
    *(({"sms": a, "whatsapp": b}, {"sms": NEW_NUMBER}, None) for a, b in _FORMS),
    *(({"sms": a, "whatsapp": a}, {"sms": b}, a) for a, b in _FORMS),
    (dict.fromkeys(_ONE_PHONE, "+525512345678"), {"sms": "+5215512345678"}, "+525512345678"),
    (dict.fromkeys(_ONE_PHONE, "+551132654321"), {"sms": "+5511932654321"}, None),
]
