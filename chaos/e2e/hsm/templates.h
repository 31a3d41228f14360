/* Applies a device's rules to mechanisms and templates, for shim.c. Nothing here calls SoftHSM. */
#include "device.h"

#define ATTRIBUTES_MAX 96

/* A copy of the caller's template. It points to the caller's values, and to its own. */
struct template {
    CK_ATTRIBUTE attributes[ATTRIBUTES_MAX];
    CK_ULONG count;
    CK_MECHANISM_TYPE mechanisms[ATTRIBUTES_MAX];
};

/* SoftHSM's number for one of the device's mechanisms. NONE if the device lacks the mechanism. */
static CK_MECHANISM_TYPE inner_mechanism(CK_MECHANISM_TYPE outer) {
    struct rule *alias = rule_for(ALIAS, NONE, outer);
    if (alias) return alias->value;
    if (rule_for(GENERATES, NONE, outer)) return CKM_GENERIC_SECRET_KEY_GEN;
    if (rule_for(WITHOUT, NONE, outer)) return NONE;
    return !rule_for(OFFER, NONE, NONE) || rule_for(OFFER, NONE, outer) ? outer : NONE;
}

static CK_MECHANISM_TYPE outer_mechanism(CK_MECHANISM_TYPE inner) {
    if (inner_mechanism(inner) == inner) return inner;
    EACH_RULE(rule, ALIAS) {
        if (rule->value == inner) return rule->subject;
    }
    return inner;
}

static CK_RV translate_mechanism(const char *function, const CK_MECHANISM *outer, CK_MECHANISM *inner) {
    if (!outer) return CKR_ARGUMENTS_BAD;
    bool is_limited = false, is_allowed = false;
    EACH_RULE(rule, ONLY) {
        if (strcmp(rule->function, function)) continue;
        is_limited = true;
        is_allowed |= rule->subject == outer->mechanism;
    }
    *inner = *outer;
    inner->mechanism = inner_mechanism(outer->mechanism);
    return inner->mechanism == NONE || (is_limited && !is_allowed) ? CKR_MECHANISM_INVALID : CKR_OK;
}

static CK_ATTRIBUTE *find(CK_ATTRIBUTE *attributes, CK_ULONG count, CK_ATTRIBUTE_TYPE type) {
    for (CK_ULONG i = 0; i < count; i++)
        if (attributes[i].type == type) return &attributes[i];
    return NULL;
}

static CK_ULONG number_in(CK_ATTRIBUTE *attributes, CK_ULONG count, CK_ATTRIBUTE_TYPE type) {
    CK_ULONG value = NONE;
    CK_ATTRIBUTE *found = find(attributes, count, type);
    if (found && found->pValue && found->ulValueLen == sizeof value) memcpy(&value, found->pValue, sizeof value);
    return value;
}

static void drop(struct template *template, CK_ATTRIBUTE_TYPE type) {
    CK_ULONG kept = 0;
    for (CK_ULONG i = 0; i < template->count; i++)
        if (template->attributes[i].type != type) template->attributes[kept++] = template->attributes[i];
    template->count = kept;
}

/* Puts the attribute first, because SoftHSM accepts none after CKA_MODIFIABLE. */
static void set(struct template *template, CK_ATTRIBUTE_TYPE type, void *value, CK_ULONG length) {
    drop(template, type);
    memmove(template->attributes + 1, template->attributes, template->count++ * sizeof(CK_ATTRIBUTE));
    template->attributes[0] = (CK_ATTRIBUTE){type, value, length};
}

static CK_RV copy_template(CK_ATTRIBUTE *given, CK_ULONG count, struct template *template) {
    /* The other half is for the attributes that rules add. */
    if (count > ATTRIBUTES_MAX / 2 || (count && !given)) return CKR_ARGUMENTS_BAD;
    for (template->count = 0; template->count < count; template->count++) template->attributes[template->count] = given[template->count];
    CK_ATTRIBUTE *name = find(given, count, CKA_ID);
    if (!name) name = find(given, count, CKA_LABEL);
    if (name && device.one_name) {
        set(template, CKA_ID, name->pValue, name->ulValueLen);
        set(template, CKA_LABEL, name->pValue, name->ulValueLen);
    }
    CK_ATTRIBUTE *allowed = find(template->attributes, template->count, CKA_ALLOWED_MECHANISMS);
    if (allowed && allowed->pValue) {
        if (allowed->ulValueLen > sizeof template->mechanisms) return CKR_ATTRIBUTE_VALUE_INVALID;
        allowed->pValue = memcpy(template->mechanisms, allowed->pValue, allowed->ulValueLen);
        for (size_t i = 0; i < allowed->ulValueLen / sizeof(CK_MECHANISM_TYPE); i++)
            template->mechanisms[i] = inner_mechanism(template->mechanisms[i]);
    }
    return CKR_OK;
}

/* What the device answers to the attributes that a caller gives for an object of this class. */
static CK_RV check_attributes(CK_OBJECT_CLASS class, CK_ATTRIBUTE *given, CK_ULONG count) {
    for (CK_ATTRIBUTE *attribute = given; attribute < given + count; attribute++) {
        struct rule *rule = rule_for(REFUSE, class, attribute->type);
        if (rule) return rule->error;
        rule = rule_for(REQUIRE, class, attribute->type);
        if (rule && (!attribute->pValue || attribute->ulValueLen != rule->length || memcmp(attribute->pValue, rule->bytes, rule->length)))
            return rule->error;
        if (attribute->type == CKA_LABEL && device.label_bytes && attribute->ulValueLen > device.label_bytes)
            return CKR_ATTRIBUTE_VALUE_INVALID;
    }
    return CKR_OK;
}

/* Turns the caller's template for a new object into the template for SoftHSM. */
static CK_RV translate_template(CK_OBJECT_CLASS class, CK_ATTRIBUTE *given, CK_ULONG count, struct template *template) {
    CK_RV error = copy_template(given, count, template);
    if (!error) error = check_attributes(class, given, count);
    if (error) return error;
    for (struct rule *rule = device.rules; rule < device.rules + device.count; rule++) {
        if (rule->class != NONE && rule->class != class) continue;
        bool is_missing = !find(given, count, rule->subject);
        if (rule->kind == DEMAND && is_missing) return rule->error;
        if (rule->kind == IGNORE) drop(template, rule->subject);
        if (rule->kind == FORCE || (rule->kind == DEFAULT && is_missing)) set(template, rule->subject, rule->bytes, rule->length);
    }
    return CKR_OK;
}
