/* A PKCS#11 2.40 module for tests. It passes calls to SoftHSM (SHIM_MODULE), within the limits of one device (SHIM_DEVICE).
 * It exports no C_GetInterface, so callers use the function list. */
#include "templates.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

#define MECHANISMS_MAX 512
#define LOGINS_MAX 256

static CK_FUNCTION_LIST *softhsm;
static atomic_bool is_initialized;
static atomic_ulong open_sessions;
/* Held from the count of the objects until the new object exists. */
static pthread_mutex_t creating = PTHREAD_MUTEX_INITIALIZER;
/* Held during an operation that takes time: a vendor's rate is that of all sessions together. */
static pthread_mutex_t working = PTHREAD_MUTEX_INITIALIZER;
/* The sessions that have last called C_Login. */
static _Atomic CK_SESSION_HANDLE logins[LOGINS_MAX];
static atomic_ulong login_count;

#define TRY(call) \
    do { \
        CK_RV error_ = (call); \
        if (error_) return error_; \
    } while (0)

static void wait_us(CK_ULONG us) { nanosleep(&(struct timespec){us / 1000000, us % 1000000 * 1000}, NULL); }

/* Every function begins with this, except C_Initialize. */
static CK_RV enter(const char *function) {
    if (!is_initialized) return CKR_CRYPTOKI_NOT_INITIALIZED;
    if (device.latency_us) wait_us(device.latency_us);
    EACH_RULE(rule, UNSUPPORTED) {
        if (!strcmp(rule->function, function)) return rule->error;
    }
    return CKR_OK;
}

static void note(const char *event) {
    if (!*device.journal) return;
    FILE *file = fopen(device.journal, "a");
    if (!file) give_up("cannot write", device.journal);
    fprintf(file, "%s\n", event);
    fclose(file);
}

static void take_time(const char *function, const CK_MECHANISM *mechanism) {
    EACH_RULE(rule, TAKES) {
        if (strcmp(rule->function, function) || rule->subject != mechanism->mechanism) continue;
        pthread_mutex_lock(&working);
        note("slow");
        wait_us(rule->value);
        pthread_mutex_unlock(&working);
    }
}

static CK_RV check_login(CK_SESSION_HANDLE session) {
    if (!device.login_per_session) return CKR_OK;
    for (size_t i = 0; i < LOGINS_MAX; i++)
        if (logins[i] == session) return CKR_OK;
    return CKR_USER_NOT_LOGGED_IN;
}

static CK_ULONG number_of(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object, CK_ATTRIBUTE_TYPE type) {
    CK_ULONG value;
    return softhsm->C_GetAttributeValue(session, object, &(CK_ATTRIBUTE){type, &value, sizeof value}, 1) ? NONE : value;
}

/* Searches in a session of its own, because the caller may be in the middle of a search. */
static CK_ULONG count_objects(CK_SESSION_HANDLE callers, CK_ATTRIBUTE *template, CK_ULONG length) {
    CK_SESSION_INFO info;
    CK_SESSION_HANDLE session;
    CK_OBJECT_HANDLE objects[64];
    CK_ULONG all = 0, found;
    if (softhsm->C_GetSessionInfo(callers, &info) || softhsm->C_OpenSession(info.slotID, info.flags, NULL, NULL, &session)) return 0;
    if (!softhsm->C_FindObjectsInit(session, template, length))
        while (!softhsm->C_FindObjects(session, objects, LENGTH(objects), &found) && found) all += found;
    softhsm->C_CloseSession(session);
    return all;
}

static CK_RV check_room(CK_SESSION_HANDLE session, CK_OBJECT_CLASS class, struct template *template, CK_ULONG objects) {
    struct rule *unique = rule_for(UNIQUE_ID, class, NONE);
    CK_ATTRIBUTE *id = find(template->attributes, template->count, CKA_ID);
    if (unique && id && id->ulValueLen && count_objects(session, (CK_ATTRIBUTE[]){*id, {CKA_CLASS, &class, sizeof class}}, 2))
        return unique->error;
    if (!device.keys || count_objects(session, NULL, 0) + objects <= device.keys) return CKR_OK;
    note("full");
    return CKR_DEVICE_MEMORY;
}

/* Returns the result of `call`, which makes so many objects, if the device has room for them. */
#define CREATE(session, class, template, objects, call) \
    do { \
        pthread_mutex_lock(&creating); \
        CK_RV result_ = check_room(session, class, &template, objects); \
        if (!result_) result_ = (call); \
        pthread_mutex_unlock(&creating); \
        return result_; \
    } while (0)

/* --- The module, its token and sessions */

static CK_RV shim_C_Initialize(void *arguments) {
    if (is_initialized) return CKR_CRYPTOKI_ALREADY_INITIALIZED;
    if (!softhsm) {
        const char *path = getenv("SHIM_MODULE");
        void *module = path ? dlopen(path, RTLD_NOW | RTLD_LOCAL) : NULL;
        CK_C_GetFunctionList get = module ? (CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList") : NULL;
        if (!get || get(&softhsm)) give_up("cannot load SHIM_MODULE", path);
    }
    read_device(getenv("SHIM_DEVICE"));
    TRY(softhsm->C_Initialize(arguments));
    open_sessions = 0;
    for (size_t i = 0; i < LOGINS_MAX; i++) logins[i] = CK_INVALID_HANDLE;
    is_initialized = true;
    return CKR_OK;
}

static CK_RV shim_C_Finalize(void *reserved) {
    TRY(enter("C_Finalize"));
    TRY(softhsm->C_Finalize(reserved));
    is_initialized = false;
    return CKR_OK;
}

static CK_RV shim_C_GetTokenInfo(CK_SLOT_ID slot, CK_TOKEN_INFO *info) {
    TRY(enter("C_GetTokenInfo"));
    TRY(softhsm->C_GetTokenInfo(slot, info));
    memcpy(info->model, "imitation       ", sizeof info->model);
    if (device.sessions) info->ulMaxSessionCount = info->ulMaxRwSessionCount = device.sessions;
    return CKR_OK;
}

static CK_RV shim_C_GetMechanismList(CK_SLOT_ID slot, CK_MECHANISM_TYPE *list, CK_ULONG *count) {
    TRY(enter("C_GetMechanismList"));
    CK_MECHANISM_TYPE all[MECHANISMS_MAX + RULES_MAX];
    CK_ULONG inner = MECHANISMS_MAX, kept = 0;
    TRY(softhsm->C_GetMechanismList(slot, all, &inner));
    for (CK_ULONG i = 0; i < inner; i++)
        if (inner_mechanism(all[i]) == all[i]) all[kept++] = all[i];
    EACH_RULE(rule, ALIAS) all[kept++] = rule->subject;
    EACH_RULE(rule, GENERATES) {
        if (rule->subject >= CKM_VENDOR_DEFINED) all[kept++] = rule->subject;
    }
    bool fits = list && *count >= kept;
    if (fits) memcpy(list, all, kept * sizeof *all);
    *count = kept;
    return fits || !list ? CKR_OK : CKR_BUFFER_TOO_SMALL;
}

static CK_RV shim_C_GetMechanismInfo(CK_SLOT_ID slot, CK_MECHANISM_TYPE type, CK_MECHANISM_INFO *info) {
    TRY(enter("C_GetMechanismInfo"));
    TRY(softhsm->C_GetMechanismInfo(slot, inner_mechanism(type), info));
    EACH_RULE(rule, UNSUPPORTED) {
        if (!strcmp(rule->function, "C_UnwrapKey")) info->flags &= ~CKF_UNWRAP;
    }
    return CKR_OK;
}

static CK_RV shim_C_OpenSession(CK_SLOT_ID slot, CK_FLAGS flags, void *application, CK_NOTIFY notify, CK_SESSION_HANDLE *session) {
    TRY(enter("C_OpenSession"));
    if (!(flags & CKF_RW_SESSION)) TRY(device.read_only_error);
    bool is_full = ++open_sessions > device.sessions && device.sessions;
    CK_RV error = is_full ? CKR_SESSION_COUNT : softhsm->C_OpenSession(slot, flags, application, notify, session);
    if (error) open_sessions--;
    return error;
}

static CK_RV shim_C_CloseSession(CK_SESSION_HANDLE session) {
    TRY(enter("C_CloseSession"));
    TRY(softhsm->C_CloseSession(session));
    open_sessions--;
    return CKR_OK;
}

static CK_RV shim_C_CloseAllSessions(CK_SLOT_ID slot) {
    TRY(enter("C_CloseAllSessions"));
    TRY(softhsm->C_CloseAllSessions(slot));
    open_sessions = 0;
    return CKR_OK;
}

static CK_RV shim_C_Login(CK_SESSION_HANDLE session, CK_USER_TYPE user, CK_UTF8CHAR *pin, CK_ULONG length) {
    TRY(enter("C_Login"));
    note("login");
    CK_RV error = softhsm->C_Login(session, user, pin, length);
    if (!device.login_per_session || (error && error != CKR_USER_ALREADY_LOGGED_IN)) return error;
    logins[login_count++ % LOGINS_MAX] = session;
    return CKR_OK;
}

static CK_RV shim_C_GenerateRandom(CK_SESSION_HANDLE session, CK_BYTE *bytes, CK_ULONG length) {
    TRY(enter("C_GenerateRandom"));
    TRY(check_login(session));
    if (length > device.random_bytes) TRY(device.random_error);
    return softhsm->C_GenerateRandom(session, bytes, length);
}

/* --- Objects */

static CK_RV shim_C_CreateObject(CK_SESSION_HANDLE session, CK_ATTRIBUTE *given, CK_ULONG count, CK_OBJECT_HANDLE *object) {
    TRY(enter("C_CreateObject"));
    CK_OBJECT_CLASS class = number_in(given, count, CKA_CLASS);
    struct rule *refusal = rule_for(NO_CREATE, class, NONE);
    if (refusal) return refusal->error;
    struct template template;
    TRY(translate_template(class, given, count, &template));
    CREATE(session, class, template, 1, softhsm->C_CreateObject(session, template.attributes, template.count, object));
}

static CK_RV shim_C_CopyObject(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE from, CK_ATTRIBUTE *given, CK_ULONG count,
                               CK_OBJECT_HANDLE *object) {
    TRY(enter("C_CopyObject"));
    CK_OBJECT_CLASS class = number_of(session, from, CKA_CLASS);
    struct template template;
    TRY(copy_template(given, count, &template));
    TRY(check_attributes(class, given, count));
    CREATE(session, class, template, 1, softhsm->C_CopyObject(session, from, template.attributes, template.count, object));
}

static CK_RV shim_C_SetAttributeValue(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object, CK_ATTRIBUTE *given, CK_ULONG count) {
    TRY(enter("C_SetAttributeValue"));
    struct template template;
    TRY(copy_template(given, count, &template));
    TRY(check_attributes(number_of(session, object, CKA_CLASS), given, count));
    return softhsm->C_SetAttributeValue(session, object, template.attributes, template.count);
}

static CK_RV shim_C_GetAttributeValue(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object, CK_ATTRIBUTE *asked, CK_ULONG count) {
    TRY(enter("C_GetAttributeValue"));
    CK_RV result = softhsm->C_GetAttributeValue(session, object, asked, count);
    if (result && result != CKR_ATTRIBUTE_SENSITIVE && result != CKR_ATTRIBUTE_TYPE_INVALID && result != CKR_BUFFER_TOO_SMALL)
        return result;
    CK_OBJECT_CLASS class = number_of(session, object, CKA_CLASS);
    for (CK_ATTRIBUTE *attribute = asked; attribute < asked + count; attribute++) {
        if (rule_for(REFUSE, class, attribute->type)) {
            attribute->ulValueLen = CK_UNAVAILABLE_INFORMATION;
            result = CKR_ATTRIBUTE_TYPE_INVALID;
        }
        if (!attribute->pValue || attribute->ulValueLen == CK_UNAVAILABLE_INFORMATION) continue;
        struct rule *report = rule_for(REPORT, class, attribute->type);
        if (report && attribute->ulValueLen == report->length) memcpy(attribute->pValue, report->bytes, report->length);
        if (attribute->type != CKA_ALLOWED_MECHANISMS) continue;
        CK_MECHANISM_TYPE *allowed = attribute->pValue;
        for (size_t i = 0; i < attribute->ulValueLen / sizeof *allowed; i++) allowed[i] = outer_mechanism(allowed[i]);
    }
    return result;
}

static CK_RV shim_C_FindObjectsInit(CK_SESSION_HANDLE session, CK_ATTRIBUTE *given, CK_ULONG count) {
    TRY(enter("C_FindObjectsInit"));
    note("search");
    struct template template;
    TRY(copy_template(given, count, &template));
    for (CK_ULONG i = 0; i < count && rule_for(SEARCH_BY, NONE, NONE); i++)
        if (!rule_for(SEARCH_BY, NONE, given[i].type)) drop(&template, given[i].type);
    return softhsm->C_FindObjectsInit(session, template.attributes, template.count);
}

/* Where pairs end together, private halves come first. Then the caller meets the half that is gone. */
static CK_RV shim_C_FindObjects(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE *found, CK_ULONG max, CK_ULONG *count) {
    TRY(enter("C_FindObjects"));
    TRY(softhsm->C_FindObjects(session, found, max, count));
    for (CK_ULONG i = 0, front = 0; device.ended_half_error && i < *count; i++) {
        CK_OBJECT_HANDLE object = found[i];
        if (number_of(session, object, CKA_CLASS) == CKO_PRIVATE_KEY) found[i] = found[front], found[front++] = object;
    }
    return CKR_OK;
}

/* The public key with the label of this private key. CK_INVALID_HANDLE if there is none. */
static CK_OBJECT_HANDLE public_half(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE private) {
    char label[256];
    CK_OBJECT_CLASS class = CKO_PUBLIC_KEY;
    CK_ATTRIBUTE template[] = {{CKA_LABEL, label, sizeof label}, {CKA_CLASS, &class, sizeof class}};
    CK_OBJECT_HANDLE public = CK_INVALID_HANDLE;
    CK_ULONG count;
    if (number_of(session, private, CKA_CLASS) != CKO_PRIVATE_KEY || softhsm->C_GetAttributeValue(session, private, template, 1) ||
        !template[0].ulValueLen || softhsm->C_FindObjectsInit(session, template, LENGTH(template)))
        return public;
    softhsm->C_FindObjects(session, &public, 1, &count);
    softhsm->C_FindObjectsFinal(session);
    return public;
}

static CK_RV shim_C_DestroyObject(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object) {
    TRY(enter("C_DestroyObject"));
    if (!device.ended_half_error) return softhsm->C_DestroyObject(session, object);
    CK_OBJECT_HANDLE public = public_half(session, object);
    CK_RV error = softhsm->C_DestroyObject(session, object);
    if (error) return error == CKR_OBJECT_HANDLE_INVALID ? device.ended_half_error : error;
    return public ? softhsm->C_DestroyObject(session, public) : CKR_OK;
}

/* --- Keys */

/* SoftHSM uses keys of the types CKK_SHA256_HMAC and so on, but does not generate them. So these keys do not report CKA_LOCAL. */
static CK_RV generate_typed(CK_SESSION_HANDLE session, struct template *template, CK_KEY_TYPE type, CK_OBJECT_HANDLE *key) {
    CK_OBJECT_CLASS class = CKO_SECRET_KEY;
    CK_BYTE value[128];
    CK_ULONG length = number_in(template->attributes, template->count, CKA_VALUE_LEN);
    if (length > sizeof value) return CKR_TEMPLATE_INCOMPLETE;
    TRY(softhsm->C_GenerateRandom(session, value, length));
    drop(template, CKA_VALUE_LEN);
    set(template, CKA_VALUE, value, length);
    set(template, CKA_KEY_TYPE, &type, sizeof type);
    set(template, CKA_CLASS, &class, sizeof class);
    return softhsm->C_CreateObject(session, template->attributes, template->count, key);
}

static CK_RV shim_C_GenerateKey(CK_SESSION_HANDLE session, CK_MECHANISM *outer, CK_ATTRIBUTE *given, CK_ULONG count,
                                CK_OBJECT_HANDLE *key) {
    TRY(enter("C_GenerateKey"));
    CK_MECHANISM mechanism;
    struct template template;
    TRY(translate_mechanism("C_GenerateKey", outer, &mechanism));
    TRY(translate_template(CKO_SECRET_KEY, given, count, &template));
    CK_ULONG bytes = number_in(given, count, CKA_VALUE_LEN) / 8;
    if (device.aes_length_in_bits && outer->mechanism == CKM_AES_KEY_GEN) {
        if (bytes < 16) return CKR_DEVICE_ERROR;
        set(&template, CKA_VALUE_LEN, &bytes, sizeof bytes);
    }
    CK_KEY_TYPE type = number_in(given, count, CKA_KEY_TYPE);
    EACH_RULE(rule, GENERATES) {
        if (rule->subject == outer->mechanism && (type == rule->value || (type == NONE && rule->subject >= CKM_VENDOR_DEFINED)))
            CREATE(session, CKO_SECRET_KEY, template, 1, generate_typed(session, &template, rule->value, key));
    }
    if (rule_for(GENERATES, NONE, outer->mechanism)) return CKR_TEMPLATE_INCONSISTENT;
    CREATE(session, CKO_SECRET_KEY, template, 1, softhsm->C_GenerateKey(session, &mechanism, template.attributes, template.count, key));
}

static CK_RV shim_C_GenerateKeyPair(CK_SESSION_HANDLE session, CK_MECHANISM *outer, CK_ATTRIBUTE *given_public, CK_ULONG public_count,
                                    CK_ATTRIBUTE *given_private, CK_ULONG private_count, CK_OBJECT_HANDLE *public_key,
                                    CK_OBJECT_HANDLE *private_key) {
    TRY(enter("C_GenerateKeyPair"));
    CK_MECHANISM mechanism;
    struct template public, private;
    TRY(translate_mechanism("C_GenerateKeyPair", outer, &mechanism));
    TRY(translate_template(CKO_PUBLIC_KEY, given_public, public_count, &public));
    TRY(translate_template(CKO_PRIVATE_KEY, given_private, private_count, &private));
    note("pair");
    take_time("C_GenerateKeyPair", outer);
    CREATE(session, CKO_PRIVATE_KEY, private, 2,
           softhsm->C_GenerateKeyPair(session, &mechanism, public.attributes, public.count, private.attributes, private.count, public_key,
                                      private_key));
}

static CK_RV shim_C_WrapKey(CK_SESSION_HANDLE session, CK_MECHANISM *outer, CK_OBJECT_HANDLE under, CK_OBJECT_HANDLE key, CK_BYTE *wrapped,
                            CK_ULONG *length) {
    TRY(enter("C_WrapKey"));
    CK_MECHANISM mechanism;
    TRY(translate_mechanism("C_WrapKey", outer, &mechanism));
    struct rule *refusal = rule_for(NO_WRAP, number_of(session, key, CKA_CLASS), NONE);
    return refusal ? refusal->error : softhsm->C_WrapKey(session, &mechanism, under, key, wrapped, length);
}

static CK_RV shim_C_UnwrapKey(CK_SESSION_HANDLE session, CK_MECHANISM *outer, CK_OBJECT_HANDLE under, CK_BYTE *wrapped, CK_ULONG length,
                              CK_ATTRIBUTE *given, CK_ULONG count, CK_OBJECT_HANDLE *key) {
    TRY(enter("C_UnwrapKey"));
    CK_OBJECT_CLASS class = number_in(given, count, CKA_CLASS);
    CK_MECHANISM mechanism;
    struct template template;
    TRY(translate_mechanism("C_UnwrapKey", outer, &mechanism));
    TRY(translate_template(class, given, count, &template));
    struct rule *needs_length = rule_for(NEEDS_LENGTH, NONE, outer->mechanism);
    if (needs_length && class == CKO_SECRET_KEY) {
        CK_ULONG bytes = number_in(given, count, CKA_VALUE_LEN);
        if (bytes == NONE) return needs_length->error;
        if ((bytes + 7) / 8 * 8 + 8 != length) return CKR_TEMPLATE_INCONSISTENT;
        drop(&template, CKA_VALUE_LEN);
    }
    CREATE(session, class, template, 1,
           softhsm->C_UnwrapKey(session, &mechanism, under, wrapped, length, template.attributes, template.count, key));
}

static CK_RV shim_C_DeriveKey(CK_SESSION_HANDLE session, CK_MECHANISM *outer, CK_OBJECT_HANDLE base, CK_ATTRIBUTE *given, CK_ULONG count,
                              CK_OBJECT_HANDLE *key) {
    TRY(enter("C_DeriveKey"));
    CK_MECHANISM mechanism;
    struct template template;
    TRY(translate_mechanism("C_DeriveKey", outer, &mechanism));
    TRY(translate_template(CKO_SECRET_KEY, given, count, &template));
    CREATE(session, CKO_SECRET_KEY, template, 1, softhsm->C_DeriveKey(session, &mechanism, base, template.attributes, template.count, key));
}

/* --- Uses of keys */

static CK_RV prepare_use(const char *function, CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key) {
    CK_MECHANISM_TYPE type = mechanism->mechanism;
    bool is_hmac = type == CKM_SHA256_HMAC || type == CKM_SHA384_HMAC || type == CKM_SHA512_HMAC;
    if (device.typed_hmac && is_hmac && number_of(session, key, CKA_KEY_TYPE) == CKK_GENERIC_SECRET) return CKR_KEY_TYPE_INCONSISTENT;
    if (!device.own_gcm_iv || type != CKM_AES_GCM || strcmp(function, "C_EncryptInit")) return CKR_OK;
    CK_GCM_PARAMS *gcm = mechanism->pParameter;
    static const CK_BYTE zeros[12];
    if (!gcm || !gcm->pIv || gcm->ulIvLen != sizeof zeros || memcmp(gcm->pIv, zeros, sizeof zeros)) return CKR_MECHANISM_PARAM_INVALID;
    return softhsm->C_GenerateRandom(session, gcm->pIv, gcm->ulIvLen);
}

#define USES(X) X(C_EncryptInit) X(C_DecryptInit) X(C_SignInit) X(C_SignRecoverInit) X(C_VerifyInit) X(C_VerifyRecoverInit)
#define USE(name) \
    static CK_RV shim_##name(CK_SESSION_HANDLE session, CK_MECHANISM *outer, CK_OBJECT_HANDLE key) { \
        TRY(enter(#name)); \
        CK_MECHANISM mechanism; \
        TRY(translate_mechanism(#name, outer, &mechanism)); \
        TRY(check_login(session)); \
        TRY(prepare_use(#name, session, &mechanism, key)); \
        take_time(#name, outer); \
        return softhsm->name(session, &mechanism, key); \
    }
USES(USE)

static CK_RV shim_C_DigestInit(CK_SESSION_HANDLE session, CK_MECHANISM *outer) {
    TRY(enter("C_DigestInit"));
    CK_MECHANISM mechanism;
    TRY(translate_mechanism("C_DigestInit", outer, &mechanism));
    return softhsm->C_DigestInit(session, &mechanism);
}

/* --- All other functions. Each has at most five arguments, which x86-64 and AArch64 pass in registers, so one signature serves all. */

#define OTHERS(X) \
    X(C_GetInfo) X(C_GetSlotList) X(C_GetSlotInfo) X(C_InitToken) X(C_InitPIN) X(C_SetPIN) X(C_GetSessionInfo) X(C_GetOperationState) \
    X(C_SetOperationState) X(C_Logout) X(C_GetObjectSize) X(C_FindObjectsFinal) X(C_Encrypt) \
    X(C_EncryptUpdate) X(C_EncryptFinal) X(C_Decrypt) X(C_DecryptUpdate) X(C_DecryptFinal) X(C_Digest) X(C_DigestUpdate) X(C_DigestKey) \
    X(C_DigestFinal) X(C_Sign) X(C_SignUpdate) X(C_SignFinal) X(C_SignRecover) X(C_Verify) X(C_VerifyUpdate) X(C_VerifyFinal) \
    X(C_VerifyRecover) X(C_DigestEncryptUpdate) X(C_DecryptDigestUpdate) X(C_SignEncryptUpdate) X(C_DecryptVerifyUpdate) \
    X(C_SeedRandom) X(C_GetFunctionStatus) X(C_CancelFunction) X(C_WaitForSlotEvent)
typedef CK_RV (*any_function)(CK_ULONG, CK_ULONG, CK_ULONG, CK_ULONG, CK_ULONG);
#define OTHER(name) \
    static CK_RV shim_##name(CK_ULONG a, CK_ULONG b, CK_ULONG c, CK_ULONG d, CK_ULONG e) { \
        TRY(enter(#name)); \
        return ((any_function)(void (*)(void))softhsm->name)(a, b, c, d, e); \
    }
OTHERS(OTHER)

static CK_RV shim_C_GetFunctionList(CK_FUNCTION_LIST **list);

#define ENTRY(name) .name = shim_##name,
#define CAST_ENTRY(name) .name = (CK_##name)(void (*)(void))shim_##name,
static CK_FUNCTION_LIST functions = {
    .version = {2, 40},
    ENTRY(C_Initialize) ENTRY(C_Finalize) ENTRY(C_GetFunctionList) ENTRY(C_GetTokenInfo) ENTRY(C_GetMechanismList)
    ENTRY(C_GetMechanismInfo) ENTRY(C_OpenSession) ENTRY(C_CloseSession) ENTRY(C_CloseAllSessions) ENTRY(C_Login) ENTRY(C_GenerateRandom)
    ENTRY(C_CreateObject) ENTRY(C_CopyObject) ENTRY(C_SetAttributeValue) ENTRY(C_GetAttributeValue) ENTRY(C_FindObjectsInit)
    ENTRY(C_GenerateKey) ENTRY(C_GenerateKeyPair) ENTRY(C_WrapKey) ENTRY(C_UnwrapKey) ENTRY(C_DeriveKey) ENTRY(C_DigestInit)
    ENTRY(C_FindObjects) ENTRY(C_DestroyObject) USES(ENTRY) OTHERS(CAST_ENTRY)
};

static CK_RV shim_C_GetFunctionList(CK_FUNCTION_LIST **list) {
    *list = &functions;
    return CKR_OK;
}

CK_RV C_GetFunctionList(CK_FUNCTION_LIST **list) { return shim_C_GetFunctionList(list); }
