/* Simulates HSMs that are not available in tests: SoftHSM with their rules for the IV of AES-GCM and for sessions.
 * Each login adds a byte to the file LOGINS. While LOGINS.final exists, one attempt remains.
 * RULES selects the HSM:
 *
 * LUNA          Thales Luna in FIPS mode: generates a 16-byte IV, ignores that of the caller, and
 *               appends its own to the ciphertext
 * LUNA_STRICT   the same, but the firmware refuses an IV of the caller
 * CLOUDHSM      AWS CloudHSM: needs a zeroed buffer, into which it writes its IV; no read-only sessions
 * YUBIHSM       YubiHSM 2: no AES-GCM
 * SILENT        generates an IV and does not return it; no such HSM is known, but it must do no harm
 * HARDWARE      names another manufacturer; a node that is killed during its hourly login can destroy this token
 */
#include <dlfcn.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { LUNA = 1, LUNA_STRICT, CLOUDHSM, YUBIHSM, SILENT, HARDWARE };

typedef unsigned long ulong;
typedef struct { ulong type; void *parameter; ulong length; } mechanism;
typedef struct { unsigned char *iv; ulong iv_len, iv_bits; unsigned char *aad; ulong aad_len, tag_bits; } gcm;
/* CK_FUNCTION_LIST of PKCS#11 2.40: a version, then 68 functions in the order of the standard. */
typedef struct { unsigned char version[2]; void *functions[68]; } functions;

enum { GET_FUNCTION_LIST = 3, GET_TOKEN_INFO = 6, GET_MECHANISM_LIST = 7, OPEN_SESSION = 12, LOGIN = 18,
       ENCRYPT_INIT = 29, ENCRYPT = 30 };
enum { OK = 0, FUNCTION_FAILED = 6, MECHANISM_INVALID = 0x70, MECHANISM_PARAM_INVALID = 0x71 };
enum { AES_GCM = 0x1087, READ_WRITE = 2, USER_PIN_FINAL_TRY = 0x20000 };

static functions soft, ours;
static unsigned char iv[16], *iv_of_caller;

/* CK_TOKEN_INFO begins with the label and the manufacturer, of 32 bytes each. The flags are at byte 96. */
static ulong get_token_info(ulong slot, char *info) {
    ulong (*real)(ulong, char *) = soft.functions[GET_TOKEN_INFO];
    ulong answer = real(slot, info);
    if (RULES == HARDWARE && answer == OK) memset(info + 32, 'x', 32);
    if (access(LOGINS ".final", F_OK) == 0) *(ulong *)(info + 96) |= USER_PIN_FINAL_TRY;
    return answer;
}

static ulong login(ulong session, ulong user, void *pin, ulong pin_len) {
    ulong (*real)(ulong, ulong, void *, ulong) = soft.functions[LOGIN];
    ulong answer = real(session, user, pin, pin_len);
    FILE *logins = fopen(LOGINS, "a");
    if (!logins) return FUNCTION_FAILED;
    fputc('.', logins);
    fclose(logins);
    return answer;
}

static ulong get_mechanism_list(ulong slot, ulong *list, ulong *count) {
    ulong (*real)(ulong, ulong *, ulong *) = soft.functions[GET_MECHANISM_LIST];
    ulong answer = real(slot, list, count);
    if (RULES == YUBIHSM && answer == OK && list)
        for (ulong i = 0; i < *count; i++)
            if (list[i] == AES_GCM) list[i] = list[0];
    return answer;
}

static ulong open_session(ulong slot, ulong flags, void *app, void *notify, ulong *session) {
    ulong (*real)(ulong, ulong, void *, void *, ulong *) = soft.functions[OPEN_SESSION];
    if (RULES == CLOUDHSM && !(flags & READ_WRITE)) return FUNCTION_FAILED;
    return real(slot, flags, app, notify, session);
}

static ulong encrypt_init(ulong session, mechanism *asked, ulong key) {
    ulong (*real)(ulong, mechanism *, ulong) = soft.functions[ENCRYPT_INIT];
    if (RULES == HARDWARE || asked->type != AES_GCM) return real(session, asked, key);
    if (RULES == YUBIHSM) return MECHANISM_INVALID;
    gcm params = *(gcm *)asked->parameter;
    if (RULES == LUNA_STRICT && params.iv_len) return MECHANISM_PARAM_INVALID;
    if (RULES == CLOUDHSM) {
        if (params.iv_len != 12) return MECHANISM_PARAM_INVALID;
        for (ulong i = 0; i < params.iv_len; i++)
            if (params.iv[i]) return MECHANISM_PARAM_INVALID;
        iv_of_caller = params.iv;
    }
    if (getrandom(iv, sizeof iv, 0) != sizeof iv) return FUNCTION_FAILED;
    params.iv = iv;
    params.iv_len = RULES == CLOUDHSM ? 12 : sizeof iv;
    params.iv_bits = params.iv_len * 8;
    mechanism inner = { AES_GCM, &params, sizeof params };
    return real(session, &inner, key);
}

static ulong encrypt(ulong session, void *plain, ulong plain_len, unsigned char *out, ulong *out_len) {
    ulong (*real)(ulong, void *, ulong, unsigned char *, ulong *) = soft.functions[ENCRYPT];
    ulong answer = real(session, plain, plain_len, out, out_len);
    if (answer != OK) return answer;
    if (RULES == LUNA || RULES == LUNA_STRICT) {
        if (out) memcpy(out + *out_len, iv, sizeof iv);
        *out_len += sizeof iv;
    }
    if (RULES == CLOUDHSM && out) memcpy(iv_of_caller, iv, 12);
    return OK;
}

ulong C_GetFunctionList(functions **list) {
    void *library = dlopen("/usr/lib/softhsm/libsofthsm2.so", RTLD_NOW);
    ulong (*real)(functions **) = library ? dlsym(library, "C_GetFunctionList") : NULL;
    functions *found;
    if (!real || real(&found) != OK) return FUNCTION_FAILED;
    soft = ours = *found;
    ours.functions[GET_FUNCTION_LIST] = C_GetFunctionList;
    ours.functions[GET_TOKEN_INFO] = get_token_info;
    ours.functions[LOGIN] = login;
    ours.functions[GET_MECHANISM_LIST] = get_mechanism_list;
    ours.functions[OPEN_SESSION] = open_session;
    ours.functions[ENCRYPT_INIT] = encrypt_init;
    ours.functions[ENCRYPT] = encrypt;
    *list = &ours;
    return OK;
}
