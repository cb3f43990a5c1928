/* The module's log, which goes to syslog. */
#pragma once

/* Reads the environment. Call it early: getenv() is unsafe while another thread changes the environment. */
void log_open(void);
/* Writes a line to syslog, and to the terminal of a foreground process. With THSM_PKCS11_DEBUG, writes only to
 * stderr. It never blocks, raises a signal or keeps a descriptor open, so lines can be dropped. Never pass a PIN
 * or a ticket. */
void log_line(const char *format, ...) __attribute__((format(printf, 1, 2)));
