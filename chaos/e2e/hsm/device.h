/* Reads the file that describes a device, for shim.c. devices/README.md explains the directives. */
#include <p11-kit/pkcs11.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LENGTH(array) (sizeof(array) / sizeof *(array))
#define NONE (~0UL)
#define CKM_AES_KEY_WRAP_KWP 0x210BUL
#define RULES_MAX 256

enum kind {
    /* About a mechanism. */
    OFFER, WITHOUT, ALIAS, GENERATES, NEEDS_LENGTH,
    /* About a function. */
    UNSUPPORTED, ONLY, TAKES,
    /* About the objects of a class, or of all classes. */
    REFUSE, REQUIRE, DEMAND, FORCE, DEFAULT, IGNORE, REPORT, NO_CREATE, NO_WRAP, UNIQUE_ID,
    SEARCH_BY,
};

struct rule {
    enum kind kind;
    char function[32];
    CK_OBJECT_CLASS class;
    /* A mechanism or an attribute. */
    CK_ULONG subject;
    CK_ULONG value;
    CK_BBOOL flag;
    /* The bytes of an attribute's value: `flag` or `value`. */
    void *bytes;
    CK_ULONG length;
    CK_RV error;
};

/* Zero means that there is no such limit. */
static struct {
    struct rule rules[RULES_MAX];
    size_t count;
    CK_ULONG sessions, keys, random_bytes, label_bytes, latency_us;
    CK_RV random_error, read_only_error, ended_half_error;
    bool typed_hmac, own_gcm_iv, one_name, login_per_session, aes_length_in_bits;
    char journal[512];
} device;

#define N(name) {#name, name}
static const struct {
    const char *name;
    CK_ULONG number;
} names[] = {
    {"any", NONE}, {"secret", CKO_SECRET_KEY}, {"private", CKO_PRIVATE_KEY}, {"public", CKO_PUBLIC_KEY},
    N(CKA_ALLOWED_MECHANISMS), N(CKA_ALWAYS_AUTHENTICATE), N(CKA_CLASS), N(CKA_COPYABLE), N(CKA_DECRYPT), N(CKA_DERIVE),
    N(CKA_DESTROYABLE), N(CKA_ENCRYPT), N(CKA_EXTRACTABLE), N(CKA_ID), N(CKA_KEY_TYPE), N(CKA_LABEL), N(CKA_LOCAL), N(CKA_MODIFIABLE),
    N(CKA_PRIVATE), N(CKA_SENSITIVE), N(CKA_SIGN), N(CKA_SIGN_RECOVER), N(CKA_TOKEN), N(CKA_TRUSTED), N(CKA_UNWRAP),
    N(CKA_UNWRAP_TEMPLATE), N(CKA_VERIFY), N(CKA_VERIFY_RECOVER), N(CKA_WRAP), N(CKA_WRAP_TEMPLATE), N(CKA_WRAP_WITH_TRUSTED),
    N(CKK_GENERIC_SECRET), N(CKK_SHA256_HMAC), N(CKK_SHA384_HMAC), N(CKK_SHA512_HMAC),
    N(CKM_AES_CBC), N(CKM_AES_CBC_PAD), N(CKM_AES_CMAC), N(CKM_AES_CTR), N(CKM_AES_ECB), N(CKM_AES_GCM), N(CKM_AES_KEY_GEN),
    N(CKM_AES_KEY_WRAP), N(CKM_AES_KEY_WRAP_KWP), N(CKM_AES_KEY_WRAP_PAD), N(CKM_ECDH1_DERIVE), N(CKM_ECDSA),
    N(CKM_EC_EDWARDS_KEY_PAIR_GEN), N(CKM_EC_KEY_PAIR_GEN), N(CKM_EDDSA), N(CKM_GENERIC_SECRET_KEY_GEN), N(CKM_RSA_PKCS),
    N(CKM_RSA_PKCS_KEY_PAIR_GEN), N(CKM_RSA_PKCS_OAEP), N(CKM_RSA_PKCS_PSS), N(CKM_RSA_X_509), N(CKM_SHA256_HMAC), N(CKM_SHA384_HMAC),
    N(CKM_SHA512_HMAC),
    N(CKR_ACTION_PROHIBITED), N(CKR_ARGUMENTS_BAD), N(CKR_ATTRIBUTE_TYPE_INVALID), N(CKR_ATTRIBUTE_VALUE_INVALID),
    N(CKR_FUNCTION_FAILED), N(CKR_FUNCTION_NOT_SUPPORTED), N(CKR_KEY_HANDLE_INVALID), N(CKR_KEY_NOT_WRAPPABLE),
    N(CKR_OBJECT_HANDLE_INVALID), N(CKR_TEMPLATE_INCOMPLETE), N(CKR_TEMPLATE_INCONSISTENT),
};

/* The words that follow a directive: f a function, c a class, e an error, s a subject, v a value. Each word at + makes a rule. */
static const struct {
    const char *name, *words;
    enum kind kind;
} directives[] = {
    {"mechanisms", "+", OFFER},       {"without", "+", WITHOUT},       {"alias", "sv", ALIAS},
    {"generates", "sv", GENERATES},   {"unwrap-needs-length", "se", NEEDS_LENGTH},
    {"unsupported", "fe", UNSUPPORTED}, {"only", "f+", ONLY},        {"takes-us", "fsv", TAKES},
    {"refuse", "ce+", REFUSE},        {"require", "ce+", REQUIRE},     {"demand", "ce+", DEMAND},
    {"force", "c+", FORCE},           {"default", "c+", DEFAULT},      {"ignore", "c+", IGNORE},
    {"report", "c+", REPORT},         {"no-create", "ce", NO_CREATE},  {"no-wrap", "ce", NO_WRAP},
    {"unique-id", "ce", UNIQUE_ID},   {"search-by", "+", SEARCH_BY},
};

/* An error code could pass for a device's refusal, so a mistake in the file ends the process. */
static _Noreturn void give_up(const char *what, const char *word) {
    fprintf(stderr, "shim: %s: %s\n", what, word ? word : "(nothing)");
    abort();
}

static CK_ULONG number(const char *word) {
    if (!word) give_up("a line ends too early", word);
    for (size_t i = 0; i < LENGTH(names); i++)
        if (!strcmp(names[i].name, word)) return names[i].number;
    char *end;
    CK_ULONG found = strtoul(word, &end, 0);
    if (*end) give_up("device.h does not know the name", word);
    return found;
}

static char *next_word(char **rest) { return strtok_r(NULL, " \t", rest); }

/* `word` is a subject, an attribute with its value as in CKA_TOKEN=true, or NULL. */
static void add_rule(struct rule start, char *word) {
    if (device.count == RULES_MAX) give_up("too many rules", word);
    struct rule *rule = &device.rules[device.count++];
    *rule = start;
    if (!word) return;
    char *value = strchr(word, '=');
    if (value) *value++ = 0;
    rule->subject = number(word);
    if (!value) return;
    rule->flag = !strcmp(value, "true");
    if (rule->flag || !strcmp(value, "false")) {
        rule->bytes = &rule->flag, rule->length = sizeof rule->flag;
    } else {
        rule->value = number(value);
        rule->bytes = &rule->value, rule->length = sizeof rule->value;
    }
}

static void read_rules(const char *name, char **rest) {
    size_t i = 0;
    while (strcmp(directives[i].name, name))
        if (++i == LENGTH(directives)) give_up("no such directive", name);
    struct rule rule = {.kind = directives[i].kind, .class = NONE, .subject = NONE};
    for (const char *expected = directives[i].words; *expected; expected++) {
        char *word = next_word(rest);
        if (!word) give_up("a line ends too early", name);
        switch (*expected) {
        case 'f': snprintf(rule.function, sizeof rule.function, "%s", word); break;
        case 'c': rule.class = number(word); break;
        case 'e': rule.error = number(word); break;
        case 's': rule.subject = number(word); break;
        case 'v': rule.value = number(word); break;
        default:
            for (; word; word = next_word(rest)) add_rule(rule, word);
            return;
        }
    }
    add_rule(rule, NULL);
}

static void read_device(const char *path) {
    FILE *file = path ? fopen(path, "r") : NULL;
    if (!file) give_up("cannot read SHIM_DEVICE", path);
    memset(&device, 0, sizeof device);
    for (char line[1024], *rest; fgets(line, sizeof line, file);) {
        line[strcspn(line, "#\n")] = 0;
        const char *name = strtok_r(line, " \t", &rest);
        if (!name) continue;
        else if (!strcmp(name, "sessions")) device.sessions = number(next_word(&rest));
        else if (!strcmp(name, "keys")) device.keys = number(next_word(&rest));
        else if (!strcmp(name, "label-bytes")) device.label_bytes = number(next_word(&rest));
        else if (!strcmp(name, "latency-us")) device.latency_us = number(next_word(&rest));
        else if (!strcmp(name, "no-read-only")) device.read_only_error = number(next_word(&rest));
        else if (!strcmp(name, "typed-hmac")) device.typed_hmac = true;
        else if (!strcmp(name, "own-gcm-iv")) device.own_gcm_iv = true;
        else if (!strcmp(name, "one-name")) device.one_name = true;
        else if (!strcmp(name, "login-per-session")) device.login_per_session = true;
        else if (!strcmp(name, "aes-length-in-bits")) device.aes_length_in_bits = true;
        else if (!strcmp(name, "pairs-end-together")) device.ended_half_error = number(next_word(&rest));
        else if (!strcmp(name, "journal")) snprintf(device.journal, sizeof device.journal, "%s", rest);
        else if (!strcmp(name, "random-bytes")) {
            device.random_bytes = number(next_word(&rest));
            device.random_error = number(next_word(&rest));
        } else read_rules(name, &rest);
    }
    fclose(file);
}

#define EACH_RULE(rule, wanted) \
    for (struct rule *rule = device.rules; rule < device.rules + device.count; rule++) \
        if (rule->kind == (wanted))

/* The first rule of a kind that applies. NONE matches every class or subject. */
static struct rule *rule_for(enum kind kind, CK_OBJECT_CLASS class, CK_ULONG subject) {
    EACH_RULE(rule, kind) {
        if ((rule->class == NONE || rule->class == class) && (subject == NONE || rule->subject == subject)) return rule;
    }
    return NULL;
}
